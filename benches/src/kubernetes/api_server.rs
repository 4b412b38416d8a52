//! [`ApiServer`]: a kube-apiserver, and [`Api`], a client of it.

use std::{fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use framework::{RunningTool, Tool, eventually, free_port, programs::kubernetes};
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tempfile::TempDir;
use tokio::{net::TcpStream, task::JoinSet};
use tokio_rustls::{TlsConnector, rustls::ClientConfig};

const START_TIMEOUT: Duration = Duration::from_secs(60);
const TOKEN: &str = "benchmark";

/// Short, so that events also expire during a run. The default is an hour.
const EVENT_TTL: &str = "10s";

/// A running kube-apiserver. Dropping it kills the process.
pub(super) struct ApiServer {
    pub(super) api: Api,
    _connection: JoinSet<hyper::Result<()>>,
    _process: RunningTool,
    _directory: TempDir,
}

impl ApiServer {
    /// Starts a server on these members, and waits until it has listed their contents.
    pub(super) async fn start(endpoints: &str) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let path = directory.path();
        let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
        fs::write(path.join("cert.pem"), certified.cert.pem())?;
        fs::write(path.join("key.pem"), certified.signing_key.serialize_pem())?;
        fs::write(
            path.join("tokens.csv"),
            format!("{TOKEN},admin,1,system:masters\n"),
        )?;

        let port = free_port();
        let file = |flag: &str, name: &str| format!("--{flag}={}", path.join(name).display());
        let process = Tool::new(kubernetes()?.join("kube-apiserver")).spawn(&[
            format!("--etcd-servers={endpoints}").as_str(),
            &format!("--secure-port={port}"),
            &format!("--event-ttl={EVENT_TTL}"),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--disable-admission-plugins=ServiceAccount",
            "--service-account-issuer=benchmark",
            &file("tls-cert-file", "cert.pem"),
            &file("tls-private-key-file", "key.pem"),
            &file("token-auth-file", "tokens.csv"),
            &file("service-account-key-file", "cert.pem"),
            &file("service-account-signing-key-file", "key.pem"),
        ])?;

        let connect = async || {
            let (api, connection) = Api::connect(port, &path.join("cert.pem")).await?;
            for path in [
                "/readyz",
                "/api/v1/namespaces/default",
                "/api/v1/namespaces/kube-node-lease",
            ] {
                api.send(Method::GET, path, &Value::Null).await?;
            }
            anyhow::Ok((api, connection))
        };
        let ready = eventually("kube-apiserver is ready", START_TIMEOUT, connect).await;
        let (api, connection) = ready.with_context(|| process.output())?;
        Ok(Self {
            api,
            _connection: connection,
            _process: process,
            _directory: directory,
        })
    }
}

/// A connection to the API.
pub(super) struct Api(http2::SendRequest<Full<Bytes>>);

impl Api {
    /// Also returns the task that runs the connection.
    async fn connect(port: u16, certificate: &Path) -> Result<(Self, JoinSet<hyper::Result<()>>)> {
        let mut tls = ClientConfig::builder_with_provider(Arc::new(catena_tls::ring_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(catena_tls::read_roots(certificate)?)
            .with_no_client_auth();
        tls.alpn_protocols = vec![b"h2".to_vec()];

        let socket = TcpStream::connect(("127.0.0.1", port)).await?;
        socket.set_nodelay(true)?;
        let stream = TlsConnector::from(Arc::new(tls))
            .connect("localhost".try_into()?, socket)
            .await?;
        let (sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        Ok((Self(sender), task))
    }

    /// Returns the body of the response. Fails unless the request succeeds. A `PATCH` is a JSON merge patch.
    pub(super) async fn send(&self, method: Method, path: &str, object: &Value) -> Result<Bytes> {
        let content_type = if method == Method::PATCH {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let body = if object.is_null() {
            String::new()
        } else {
            object.to_string()
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("https://localhost{path}"))
            .header("authorization", format!("Bearer {TOKEN}"))
            .header("content-type", content_type)
            .body(Full::from(body))?;

        let response = self.0.clone().send_request(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        ensure!(
            status.is_success(),
            "{path}: {status}: {}",
            String::from_utf8_lossy(&body)
        );
        Ok(body)
    }
}
