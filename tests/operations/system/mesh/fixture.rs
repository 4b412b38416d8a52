//! The members of a mesh: Python behind Envoy, and Rust services in the process of the test.

use std::{fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use axum::{Extension, Json, Router, body::Body, http::Request, routing::get};
use catena_app::{App, Caller, Service, ServiceClient, Settings};
use catena_mesh::{AUTHORITY_FILE, ControlPlane, IDENTITY_FILE, Member, host_name};
use catena_tls::{Trust, read_identity};
use framework::{
    RunningTool, Tool, free_port,
    programs::{envoy, peers_dir},
};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::{STEP_TIMEOUT, fixture::Chain, poll};

/// Starts a process with the control plane, and returns when it is up.
pub(super) async fn start_control_plane(
    chain: &mut Chain,
    name: &str,
    flags: &[&str],
) -> Result<()> {
    let keys = chain.path("keys");
    if !Path::new(&keys).exists() {
        chain.ctl(&format!("config key {keys}")).await?;
    }
    let keys = format!("--config-keys={keys}");
    chain.variables = vec![("TMPDIR", chain.path(""))];
    chain.add_with(name, &["mesh"], &[&[&*keys], flags].concat())?;
    wait_until_up(chain, "catena-mesh", chain.address(name, "mesh")).await
}

pub(super) async fn wait_until_up(chain: &Chain, service: &str, address: &str) -> Result<()> {
    let is_up = |lines: &[String]| lines.iter().any(|it| it.contains(&format!("{address} up")));
    let listed = format!("svc ls {service}");
    chain.ctl_until(&listed, is_up).await.map(drop)
}

/// Creates a token of a service, once, and returns its file.
pub(super) async fn token(chain: &Chain, service: &str) -> Result<String> {
    let path = chain.path(&format!("{service}.token"));
    if !Path::new(&path).exists() {
        let token = chain.ctl(&format!("mesh token {service}")).await?.concat();
        fs::write(&path, format!("\u{feff}{token}\r\n"))?;
    }
    Ok(path)
}

pub(super) async fn publish(chain: &Chain, application: &str, text: &str) -> Result<()> {
    let path = chain.path("mesh.yaml");
    fs::write(&path, text)?;
    let put = format!("config put {application} mesh.yaml {path}");
    chain.ctl(&put).await.map(drop)
}

/// Runs `catena register` with the token of the service.
pub(super) async fn register(chain: &Chain, service: &str, args: &[&str]) -> Result<Tool> {
    let tool = Tool::new(framework::catena_binary())
        .env("CATENA_ENDPOINTS", &chain.store.endpoints())
        .env("CATENA_MESH_TOKEN", &token(chain, service).await?)
        .env("CATENA_DRAIN_DELAY", "100ms")
        .env("TMPDIR", &chain.path(""));
    let args = ["register", service]
        .into_iter()
        .chain(args.iter().copied());
    Ok(args.fold(tool, Tool::leading_arg))
}

pub(super) fn python_program(name: &str) -> String {
    peers_dir().join("python").join(name).display().to_string()
}

/// `mesh_service.py` behind Envoy.
pub(super) struct Python {
    pub(super) process: RunningTool,
    /// Where Envoy accepts the calls of other services.
    pub(super) address: String,
    pub(super) admin: String,
}

impl Python {
    /// Does not wait for it. `calls` is the value of `--calls`.
    pub(super) async fn spawn(chain: &Chain, service: &str, calls: &str) -> Result<Self> {
        let [port, sidecar, admin] = [(); 3].map(|()| free_port());
        let address = format!("127.0.0.1:{sidecar}");
        let process = register(chain, service, &[]).await?.spawn(&[
            &format!("--url=http://127.0.0.1:{port}"),
            &format!("--sidecar={address}"),
            &format!("--calls={calls}"),
            &format!("--envoy={}", envoy()?.display()),
            &format!("--envoy-admin-port={admin}"),
            "--",
            "python3",
            &python_program("mesh_service.py"),
            &port.to_string(),
        ])?;

        Ok(Self {
            process,
            address,
            admin: format!("127.0.0.1:{admin}"),
        })
    }

    pub(super) async fn start(chain: &Chain, service: &str, calls: &str) -> Result<Self> {
        let python = Self::spawn(chain, service, calls).await?;
        let is_up = wait_until_up(chain, service, &python.address).await;
        is_up.with_context(|| python.process.output())?;
        Ok(python)
    }
}

/// A program on `catena-app` with the token of a service.
pub(super) async fn app(chain: &Chain, service: &str, version: &str) -> Result<App> {
    let settings = Settings::new(service)
        .endpoints([chain.store.endpoints()])
        .listen("127.0.0.1:0")
        .version(version)
        .drain_delay(Duration::from_millis(100))
        .mesh_token(&token(chain, service).await?);
    Ok(App::new(settings)?)
}

pub(super) fn patient_client(app: &App, service: &str) -> Result<ServiceClient> {
    Ok(app.http_client(service)?.with_timeout(STEP_TIMEOUT))
}

/// Starts the Rust service `greeter`, and returns its address. `/shop` calls the service `shop`.
/// Any other path answers with the version and the caller.
pub(super) async fn start_greeter(chain: &Chain, version: &'static str) -> Result<(App, String)> {
    let app = app(chain, "greeter", version).await?;
    let shop = patient_client(&app, "shop")?;
    let routes = Router::new()
        .route(
            "/shop",
            get(async move || shop.get::<String>("/").await.map(Json)),
        )
        .fallback(async move |Extension(caller): Extension<Caller>| {
            Json(format!("greeter {version} for {}", caller.service()))
        });

    let service = Service::new("greeter")
        .http(routes)
        .time_limit(STEP_TIMEOUT);
    let address = app.start(service).await?.address().to_string();
    wait_until_up(chain, "greeter", &address).await?;
    Ok((app, address))
}

/// The certificate of a service, for [`Connection`]s.
pub(super) async fn member(chain: &Chain, service: &str) -> Result<Member> {
    let app = App::new(Settings::new(service).endpoints([chain.store.endpoints()]))?;
    let plane = ControlPlane::new(app.kv(), app.registry(), app.namespace());
    let member = Member::start(token(chain, service).await?.as_ref(), plane)?;
    member.credentials.issued().await;
    Ok(member)
}

/// One HTTP/1.1 connection over TLS, which is never opened again.
pub(super) struct Connection(SendRequest<Body>);

impl Connection {
    /// Trusts the authority of `trusting`, and presents the certificate of `identity`.
    pub(super) async fn open(
        trusting: &Member,
        identity: Option<&Member>,
        service: &str,
        address: &str,
    ) -> Result<Self> {
        let config = Trust::read(&trusting.credentials.path(AUTHORITY_FILE))?.client_config();
        let config = match identity.map(|it| it.credentials.path(IDENTITY_FILE)) {
            Some(file) => config.with_client_cert_resolver(read_identity(&file, &file)?),
            None => config.with_no_client_auth(),
        };
        let stream = TcpStream::connect(address).await?;
        let tls = TlsConnector::from(Arc::new(config));
        let stream = tls.connect(host_name(service).try_into()?, stream).await?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// `line` is the method, the path, and optionally the name of a header.
    pub(super) async fn status(&mut self, line: &str) -> Result<u16> {
        let words = Vec::from_iter(line.split(' '));
        ensure!(words.len() >= 2, "{line}");
        let request = Request::builder().method(words[0]).uri(words[1]);
        let request = words[2..]
            .iter()
            .fold(request, |it, name| it.header(*name, "GET"));
        let request = request
            .header("content-type", "application/json")
            .header("host", "service")
            .body(Body::empty())?;
        self.0.ready().await?;
        let (head, body) = self.0.send_request(request).await?.into_parts();
        axum::body::to_bytes(Body::new(body), usize::MAX).await?;
        Ok(head.status.as_u16())
    }

    pub(super) async fn wait_for(&mut self, line: &str, status: u16) -> Result<()> {
        let answered = async || match self.status(line).await {
            Ok(found) => (found == status).then_some(Ok(())),
            Err(error) => Some(Err(error)),
        };
        poll(&format!("{line} gets {status}"), answered).await?
    }
}
