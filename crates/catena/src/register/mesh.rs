//! The flags of `catena register` for the mesh.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{self, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::{default_route_address, module::program::Calls};
use catena_mesh_control::EnvoyOptions;
use catena_registry::Endpoint;

use super::{options::given, settings::parse};

#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Mesh")]
pub(super) struct MeshFlags {
    /// File with the token from `catena ctl mesh token NAME`; the program then runs in the mesh
    #[arg(long, env = "CATENA_MESH_TOKEN", value_name = "FILE")]
    mesh_token: Option<String>,

    /// Address at which Envoy accepts calls for the program; none for a gRPC client without Envoy
    #[arg(long, env = "CATENA_SIDECAR", value_name = "IP:PORT")]
    sidecar: Option<String>,

    /// The executable of Envoy [default: envoy]
    #[arg(long, env = "CATENA_ENVOY", value_name = "FILE")]
    envoy: Option<String>,

    /// Port on 127.0.0.1 for Envoy's admin interface and metrics [default: a free port]
    #[arg(long, env = "CATENA_ENVOY_ADMIN_PORT", value_name = "PORT")]
    envoy_admin_port: Option<String>,

    /// Accept a program behind Envoy that listens on all addresses, because a firewall closes its port
    #[arg(long)]
    allow_bypass: bool,
}

pub(super) struct MeshSettings {
    pub(super) token_file: PathBuf,
    pub(super) envoy: Option<EnvoyOptions>,
    /// Where callers reach the program; `None` for a worker.
    pub(super) endpoint: Option<Endpoint>,
    /// The port of the program, if other machines must not reach it.
    pub(super) private_port: Option<u16>,
}

impl MeshFlags {
    /// `None` outside the mesh. `url` is where the program listens.
    pub(super) fn settings(
        &self,
        url: Option<&Endpoint>,
        calls: &Calls,
    ) -> Result<Option<MeshSettings>> {
        let of_envoy = [
            ("--envoy", self.envoy.as_ref()),
            ("--envoy-admin-port", self.envoy_admin_port.as_ref()),
        ];

        let sidecar = parse("--sidecar", self.sidecar.as_deref(), sidecar)?;
        let mut of_envoy = of_envoy.iter();
        let given_flag = of_envoy.find(|(_, value)| given(value.map(String::as_str)).is_some());
        if let (Some((flag, _)), None) = (given_flag, sidecar.flatten()) {
            bail!("{flag} has no effect without Envoy: set --sidecar IP:PORT");
        }
        ensure!(
            !self.allow_bypass || sidecar.flatten().is_some(),
            "--allow-bypass has no effect without Envoy: set --sidecar IP:PORT"
        );

        let (token_file, listen) = match (given(self.mesh_token.as_deref()), sidecar) {
            (None, None) => return Ok(None),
            (Some(file), Some(listen)) => (PathBuf::from(file), listen),
            _ => bail!("--mesh-token and --sidecar belong together: set both, or neither"),
        };

        let Some(listen) = listen else {
            ensure!(
                calls.0.is_empty(),
                "in the mesh, --calls needs Envoy: set --sidecar IP:PORT"
            );
            return Ok(Some(MeshSettings {
                token_file,
                envoy: None,
                endpoint: url.cloned(),
                private_port: None,
            }));
        };

        let url = url.context("Envoy needs a --url: in place of --worker, give any unused port")?;
        let calls = calls.0.iter().map(|(name, port)| (name.to_string(), *port));
        let program = given(self.envoy.as_deref()).unwrap_or("envoy");
        let admin_port = parse("--envoy-admin-port", self.envoy_admin_port.as_deref(), port)?;
        let envoy = EnvoyOptions {
            // Envoy starts in another directory.
            program: match program.contains('/') {
                true => path::absolute(program)?,
                false => program.into(),
            },
            listen,
            local: local_address(url)?,
            is_grpc: url.scheme.is_grpc(),
            admin_port: admin_port.unwrap_or(0),
            calls: calls.collect(),
        };

        ensure!(
            listen.port() != url.port,
            "--sidecar and --url need different ports"
        );

        let host = match listen.ip() {
            ip if ip.is_unspecified() => default_route_address()
                .context("cannot detect the address of this machine: name it in --sidecar")?,
            ip => ip.to_string(),
        };

        Ok(Some(MeshSettings {
            token_file,
            envoy: Some(envoy),
            private_port: (!self.allow_bypass).then_some(url.port),
            endpoint: Some(Endpoint {
                scheme: url.scheme.secure(),
                host,
                port: listen.port(),
            }),
        }))
    }
}

fn sidecar(text: &str) -> Result<Option<SocketAddr>> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(None);
    }
    let address = text.parse::<SocketAddr>().ok().filter(|it| it.port() != 0);
    let expected = "expected IP:PORT, such as 10.0.0.7:15000 or 0.0.0.0:15000, or none";
    address.map(Some).context(expected)
}

fn port(text: &str) -> Result<u16> {
    text.parse().context("expected a port from 1 to 65535")
}

fn local_address(url: &Endpoint) -> Result<SocketAddr> {
    let ip = match url.host.as_str() {
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        host => host.parse().ok().filter(IpAddr::is_loopback),
    };
    let ip = ip.filter(|_| !url.scheme.is_secure()).context(
        "behind Envoy, --url must be http:// or grpc:// on 127.0.0.1, so that no caller bypasses \
         the rules",
    )?;
    Ok(SocketAddr::new(ip, url.port))
}
