//! [`Peers`]: the Go servers behind a gateway.

use std::net::SocketAddr;

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_registry::{Registration, Scheme};
use framework::{RunningTool, Tool, programs::go_frameworks, root, skip};
use serde_json::json;

use crate::fixture::{
    TestGateway,
    http_client::{Client, Version},
};

pub(super) struct Peers {
    pub(super) gateway: TestGateway,
    pub(super) gin: SocketAddr,
    pub(super) grpc: SocketAddr,
    pub(super) kitex: SocketAddr,
    _registrations: [Registration; 3],
    _program: RunningTool,
}

impl Peers {
    /// `None` if the Go program cannot be built, and tests may be skipped.
    pub(super) async fn start() -> Option<Self> {
        let program = match go_frameworks() {
            Ok(path) => Tool::new(path).spawn::<&str>(&[]).unwrap(),
            Err(missing) => {
                skip("Gin, grpc-go and Kitex", &missing).unwrap();
                return None;
            }
        };
        let printed = program.wait_for_output("are listening").await.unwrap();
        let addresses = printed
            .split_whitespace()
            .filter_map(|word| word.parse().ok());
        let [gin, grpc, kitex] = Vec::from_iter(addresses).try_into().unwrap();

        let gateway = TestGateway::start().await;
        let registrations = [
            gateway.register(Scheme::Http, gin, ("web", "")).await,
            gateway.register(Scheme::Grpc, grpc, ("tasks", "")).await,
            gateway.register(Scheme::Grpc, kitex, ("kitex", "")).await,
        ];
        let echo = "echo.Tasks/Echo";
        gateway.configure(json!({
            "descriptor-sets": {"kitex": descriptor_set()},
            "routes": [
                {"path": "/tasks", "service": "tasks", "grpc": echo, "conventions": "gin"},
                {"path": "/kitex", "service": "kitex", "grpc": echo, "conventions": "gin", "envelope": true},
                {"path": "/plain", "service": "tasks", "grpc": echo},
                {"path": "/exchange", "service": "tasks", "grpc": "echo.Tasks/Exchange"},
                {"path": "/download", "service": "tasks", "grpc": "echo.Tasks/Download"},
                {"path": "/echo.Tasks/{method}", "service": "tasks"},
                {"path": "/web/{*rest}", "service": "web", "buffer-requests": false},
            ]
        }));
        gateway.wait_for("/tasks").await;
        gateway.wait_for("/kitex").await;

        Some(Self {
            gateway,
            gin,
            grpc,
            kitex,
            _registrations: registrations,
            _program: program,
        })
    }

    /// Has the Go program do something, and returns its report. `target` has a query.
    pub(super) async fn ask(&self, target: &str) -> String {
        let mut client = Client::connect(Version::Http1, self.gin).await;
        let target = format!("{target}&gateway={}", self.gateway.address());
        client.call("GET", &target, None).await.body
    }
}

/// Kitex has no reflection.
fn descriptor_set() -> String {
    let mut compiler = protox::Compiler::new([root().join("tests/peers/frameworks")]).unwrap();
    compiler
        .include_imports(true)
        .open_file("echo.proto")
        .unwrap();
    BASE64_STANDARD.encode(compiler.encode_file_descriptor_set())
}
