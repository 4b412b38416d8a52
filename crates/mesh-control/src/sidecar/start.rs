//! [`Sidecar`]: joins the mesh for a program, and starts Envoy.

use std::{
    future::pending,
    net::{SocketAddr, TcpListener},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use axum::{body::Bytes, http::Request};
use catena_app::module::program::{Program, variables_of};
use catena_mesh::{AUTHORITY_FILE, ControlPlane, IDENTITY_FILE, Member};
use catena_middleware::web_client::WebClient;
use catena_registry::Instance;
use catena_util::task::spawn;
use tokio::{
    process::Command,
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{EnvoyOptions, bootstrap, relay};

const ENVOY_FILE: &str = "envoy.json";
const GRPC_FILE: &str = "grpc.json";

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The time between two warnings while Envoy is not ready.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Envoy exits at once after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The part of the mesh beside one program.
pub struct Sidecar {
    /// The environment variables for the program.
    pub variables: Vec<(String, String)>,
    envoy: Option<Program>,
    member: Arc<Member>,
    _relay: AbortOnDropHandle<()>,
}

impl Sidecar {
    /// Returns when there is a certificate, and Envoy has its whole configuration. It waits for a
    /// control plane without a time limit.
    pub async fn start(
        token_file: &Path,
        control_plane: ControlPlane,
        instance: &Instance,
        envoy: Option<EnvoyOptions>,
    ) -> Result<Self> {
        let member = Arc::new(Member::start(token_file, control_plane)?);
        ensure!(
            member.service == instance.service,
            "{} has a token of {}, and not of {}",
            token_file.display(),
            member.service,
            instance.service
        );

        let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await?;
        let (relay, credentials) = (listener.local_addr()?, &member.credentials);
        let envoy = envoy.map(choose_ports).transpose()?;
        let grpc = bootstrap::grpc(instance, credentials, relay);
        credentials.replace(GRPC_FILE, &format!("{grpc:#}"))?;

        let files = [
            ("GRPC_XDS_BOOTSTRAP", GRPC_FILE),
            ("MESH_IDENTITY_FILE", IDENTITY_FILE),
            ("MESH_AUTHORITY_FILE", AUTHORITY_FILE),
        ];

        let path = |file| credentials.path(file).display().to_string();
        let mut sidecar = Self {
            variables: files
                .map(|(name, file)| (name.to_owned(), path(file)))
                .into(),
            envoy: None,
            _relay: AbortOnDropHandle::new(spawn(relay::run(listener, member.clone()))),
            member: member.clone(),
        };

        credentials.issued().await;
        if let Some(options) = envoy {
            sidecar.start_envoy(instance, &options, relay).await?;
        }
        Ok(sidecar)
    }

    async fn start_envoy(
        &mut self,
        instance: &Instance,
        options: &EnvoyOptions,
        relay: SocketAddr,
    ) -> Result<()> {
        let credentials = &self.member.credentials;
        let bootstrap = bootstrap::envoy(instance, options, relay);
        credentials.replace(ENVOY_FILE, &format!("{bootstrap:#}"))?;

        let mut command = Command::new(&options.program);
        command
            .current_dir(credentials.directory())
            .args(["--config-path", ENVOY_FILE, "--disable-hot-restart"])
            .args(["--concurrency", "2", "--log-level", "warn"]);
        let envoy = Program::start(&mut command, STOP_TIMEOUT);
        self.envoy = Some(envoy.context("install Envoy, or set its path with --envoy")?);

        let admin = format!("http://127.0.0.1:{}", options.admin_port);
        tokio::select! {
            error = self.failed() => return Err(error),
            ready = wait_until_ready(&admin, options.calls.len() + 1) => ready?,
        }
        tracing::info!(address = %options.listen, admin, "Envoy is ready");

        for (service, port) in &options.calls {
            let url = format!("http://127.0.0.1:{port}");
            tracing::info!(service, url, "Envoy passes calls on");
            self.variables.push((url_variable(service), url));
            self.variables
                .extend(variables_of(service, &format!("127.0.0.1:{port}")));
        }
        Ok(())
    }

    /// Whether Envoy has a valid certificate, and otherwise why not. `None` without Envoy.
    pub fn certificate(&self) -> Option<watch::Receiver<Result<(), String>>> {
        self.envoy.as_ref().map(|_| self.member.credentials.state())
    }

    /// Completes when Envoy exits; never without Envoy. This is cancel-safe.
    pub async fn failed(&mut self) -> anyhow::Error {
        match &mut self.envoy {
            Some(envoy) => match envoy.wait().await {
                Ok(status) => anyhow!("Envoy has exited ({status})"),
                Err(error) => error.into(),
            },
            None => pending().await,
        }
    }

    /// Stops Envoy, and removes the certificate.
    pub async fn stop(mut self) {
        if let Some(envoy) = &mut self.envoy {
            let _has_exited = envoy.stop().await;
        }
    }
}

impl Drop for Sidecar {
    fn drop(&mut self) {
        self.member.credentials.remove();
    }
}

/// `MESH_CATENA_ORDER_URL` for `catena-order`.
fn url_variable(service: &str) -> String {
    let name = service.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("MESH_{}_URL", name.to_ascii_uppercase())
}

/// Replaces the ports 0 by free ones, and fails for a port that is in use.
fn choose_ports(mut options: EnvoyOptions) -> Result<EnvoyOptions> {
    // A program that is started separately holds its port itself.
    let mut held = Vec::from_iter(TcpListener::bind(options.local));
    let mut hold = |address: SocketAddr, flag: &str| -> Result<u16> {
        let listener = TcpListener::bind(address);
        let listener =
            listener.with_context(|| format!("cannot listen on {address} for {flag}"))?;
        let port = listener.local_addr()?.port();
        held.push(listener);
        Ok(port)
    };

    hold(options.listen, "--sidecar")?;
    let calls = options.calls.values_mut().map(|port| (port, "--calls"));
    let mut ports = Vec::from_iter(calls.chain([(&mut options.admin_port, "--envoy-admin-port")]));
    // A free port must not be one that a later flag names.
    ports.sort_by_key(|(port, _)| **port == 0);
    for (port, flag) in ports {
        *port = hold(([127, 0, 0, 1], *port).into(), flag)?;
    }
    Ok(options)
}

/// Envoy also reports that it is ready after it has rejected a listener, so these are counted.
async fn wait_until_ready(admin: &str, listeners: usize) -> Result<()> {
    let client = WebClient::new(&admin.parse()?).map_err(|error| anyhow!(error))?;
    let get = async |path: &str| {
        let request = Request::get(format!("{admin}{path}")).body(Bytes::new());
        let response = timeout(WARNING_INTERVAL, client.send(request.ok()?)).await;
        let response = response.ok()?.ok().filter(|it| it.status().is_success())?;
        Some(String::from_utf8_lossy(response.body()).lines().count())
    };

    let mut warned = Instant::now();
    while get("/ready").await.is_none() || get("/listeners").await != Some(listeners) {
        if warned.elapsed() > WARNING_INTERVAL {
            tracing::warn!("Envoy is not ready yet; `catena ctl mesh ls` shows problems");
            warned = Instant::now();
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
