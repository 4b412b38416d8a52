//! [`Gateways`]: both gateways in front of the service of `tests/peers/grpc-gateway/echo.proto`.

use std::net::SocketAddr;

use catena_registry::{Registration, Scheme};
use framework::{RunningTool, Tool, programs::grpc_gateway, skip};
use serde_json::json;

use crate::fixture::{
    TestGateway,
    http_client::{Client, Response, Version},
};

/// A request for both gateways.
#[derive(Clone, Debug)]
pub(super) struct Request {
    method: &'static str,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: String,
}

impl Request {
    /// A request without a body.
    pub(super) fn new(method: &'static str, target: impl Into<String>) -> Self {
        Self {
            method,
            target: target.into(),
            headers: Vec::new(),
            body: String::new(),
        }
    }

    pub(super) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(super) fn body(mut self, content_type: &str, body: impl Into<String>) -> Self {
        self.body = body.into();
        self.header("content-type", content_type)
    }

    pub(super) fn json(self, body: impl Into<String>) -> Self {
        self.body("application/json", body)
    }

    async fn send(&self, client: &mut Client) -> Response {
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| (*name, value.as_str()));
        let headers: Vec<_> = headers.collect();
        client
            .call_with(self.method, &self.target, &headers, &self.body)
            .await
    }
}

pub(super) struct Gateways {
    catena: TestGateway,
    grpc_gateway: SocketAddr,
    _registration: Registration,
    _programs: [RunningTool; 2],
}

impl Gateways {
    /// `None` if the Go program cannot be built, and tests may be skipped.
    pub(super) async fn start() -> Option<Self> {
        let program = match grpc_gateway() {
            Ok(path) => Tool::new(path),
            Err(missing) => {
                skip("the comparison with grpc-gateway", &missing).unwrap();
                return None;
            }
        };
        let (service, address) = listen(&program, &["service", "127.0.0.1:0"]).await;
        let (gateway, grpc_gateway) =
            listen(&program, &["gateway", "127.0.0.1:0", &address.to_string()]).await;
        let catena = TestGateway::start().await;
        let registration = catena.register(Scheme::Grpc, address, ("echo", "")).await;

        catena.set_routes(json!([{"path": "/v1/{*rest}", "service": "echo", "grpc": "annotated"}]));
        catena.wait_for("/v1/small/1").await;
        Some(Self {
            catena,
            grpc_gateway,
            _registration: registration,
            _programs: [service, gateway],
        })
    }

    /// Returns the responses of Catena and of grpc-gateway.
    pub(super) async fn send(&self, request: &Request) -> (Response, Response) {
        let mut client = Client::connect(Version::Http1, self.grpc_gateway).await;
        (
            self.send_to_catena(request).await,
            request.send(&mut client).await,
        )
    }

    /// Each request has its own connection, because a refusal can close it.
    pub(super) async fn send_to_catena(&self, request: &Request) -> Response {
        request.send(&mut self.catena.client().await).await
    }
}

async fn listen(program: &Tool, args: &[&str]) -> (RunningTool, SocketAddr) {
    let running = program.spawn(args).unwrap();
    let line = running.wait_for_output("\n").await.unwrap();
    let address = line.trim().strip_prefix("listening on ");
    let address = address.unwrap_or_else(|| panic!("{line}")).parse().unwrap();
    (running, address)
}
