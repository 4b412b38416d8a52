//! [`Target`]: a proxy as its clients see it, and a client that checks its responses.

use std::{
    any::Any,
    net::SocketAddr,
    path::Path,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response,
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    runtime::{self, Runtime},
    time::timeout,
};
use tokio_rustls::{TlsConnector, rustls::ClientConfig};

use super::{Case, case::GRPC_BODY};

/// Time limit for a server to start.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause between the requests to a proxy that is starting.
const START_PAUSE: Duration = Duration::from_millis(50);
/// Time limit for a new connection and its first response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The address of a proxy, and the request that clients send to it.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) case: Case,
    address: SocketAddr,
    /// The value of `Authorization`.
    authorization: Option<String>,
    tls: Arc<ClientConfig>,
}

/// Open connections. Dropping them closes them.
pub(super) struct Connections {
    _senders: Vec<Box<dyn Any>>,
    _runtime: Runtime,
}

impl Target {
    /// Creates the target. In cases with TLS, the proxy must present `certificate`.
    pub(super) fn new(
        case: Case,
        address: SocketAddr,
        authorization: Option<String>,
        certificate: &Path,
    ) -> Result<Self> {
        let mut tls = ClientConfig::builder_with_provider(Arc::new(catena_tls::ring_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(catena_tls::read_roots(certificate)?)
            .with_no_client_auth();
        if case.has_http2() {
            tls.alpn_protocols = vec![b"h2".to_vec()];
        }
        Ok(Self {
            case,
            address,
            authorization,
            tls: Arc::new(tls),
        })
    }

    /// The address of the proxy.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL of the request.
    pub(super) fn url(&self) -> String {
        let scheme = if self.case.has_tls() { "https" } else { "http" };
        format!("{scheme}://{}{}", self.address, self.case.path())
    }

    /// The headers of the request, apart from those that every client sends.
    pub(super) fn headers(&self) -> Vec<(&'static str, &str)> {
        let mut headers = Vec::new();
        if let Some(authorization) = &self.authorization {
            headers.push(("authorization", authorization.as_str()));
        }
        if self.case == Case::Grpc {
            headers.extend([("content-type", "application/grpc"), ("te", "trailers")]);
        }
        headers
    }

    /// Repeats the request until the response is correct. Gives up if `is_running` fails.
    pub(super) fn wait_until_ready(
        &self,
        mut is_running: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        let end = Instant::now() + START_TIMEOUT;
        loop {
            is_running()?;
            match self.connect(1) {
                Err(_) if Instant::now() < end => thread::sleep(START_PAUSE),
                result => return result.map(drop),
            }
        }
    }

    /// Opens connections one after another, and checks one response on each.
    pub(super) fn connect(&self, count: usize) -> Result<Connections> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let open = async || timeout(REQUEST_TIMEOUT, self.open()).await?;
        let senders = (0..count).map(|_| runtime.block_on(open()));
        Ok(Connections {
            _senders: senders.collect::<Result<_>>()?,
            _runtime: runtime,
        })
    }

    /// Returns the sender of a new connection, which stays open as long as its sender exists.
    async fn open(&self) -> Result<Box<dyn Any>> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        if !self.case.has_tls() {
            return self.exchange(stream).await;
        }
        let stream = TlsConnector::from(self.tls.clone()).connect("localhost".try_into()?, stream);
        self.exchange(stream.await?).await
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Box<dyn Any>> {
        let stream = TokioIo::new(stream);
        if self.case.has_http2() {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            tokio::spawn(connection);
            let response = sender.send_request(self.request()?).await?;
            self.check(response).await?;
            Ok(Box::new(sender))
        } else {
            let (mut sender, connection) = http1::handshake(stream).await?;
            tokio::spawn(connection);
            let response = sender.send_request(self.request()?).await?;
            self.check(response).await?;
            Ok(Box::new(sender))
        }
    }

    fn request(&self) -> Result<Request<Full<Bytes>>> {
        let mut request = match self.case {
            Case::Grpc => Request::post(self.url()),
            case if case.has_http2() => Request::get(self.url()),
            case => Request::get(case.path()).header("host", self.address.to_string()),
        };
        for (name, value) in self.headers() {
            request = request.header(name, value);
        }
        let body = (self.case == Case::Grpc).then_some(GRPC_BODY);
        Ok(request.body(Full::from(body.unwrap_or_default()))?)
    }

    async fn check(&self, response: Response<Incoming>) -> Result<()> {
        let (head, body) = response.into_parts();
        let body = body.collect().await.context("the body is incomplete")?;
        let body = body.to_bytes();
        ensure!(
            head.status == 200 && self.case.expects(&body),
            "wrong response: status {}, {:?}, {:.300}",
            head.status,
            head.headers,
            String::from_utf8_lossy(&body)
        );
        Ok(())
    }
}
