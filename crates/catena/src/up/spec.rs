//! The processes of a local cluster, and the store that they use.

use std::{fmt, net::IpAddr, path::PathBuf, time::Duration};

use catena_app::module::Values;
use catena_gateway::{admin, nacos};
use catena_runtime::{Disk, SystemDisk};

use super::{certificate::DevelopmentCertificate, services};
use crate::{local::Address, modules, server::shell_quoted};

/// Which store the services use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoreKind {
    /// Catena's members, which run the services in their own processes.
    Catena,
    /// Members of a real etcd, started from this program.
    Etcd(PathBuf),
    /// A store at these endpoints, which is already running.
    External(String),
}

/// The services of one process.
pub(super) struct ServiceSpec {
    /// Name of their process, if they have their own.
    pub(super) name: String,
    /// The address of each service of [`modules::started`].
    pub(super) addresses: Vec<Address>,
    /// The certificate that `--tls` creates for the gateway.
    pub(super) certificate: Option<DevelopmentCertificate>,
    /// The settings of `catena run`, without those that select the store.
    pub(super) values: Values,
    pub(super) log: PathBuf,
}

impl ServiceSpec {
    /// The URL of the service at an index of [`modules::started`].
    pub(super) fn url(&self, index: usize) -> String {
        let address = &self.addresses[index];
        let (host, port) = (address.client_host(), address.port);
        let has = |name| !self.values.text(name).is_empty();
        let module = modules::started(&self.values)[index];
        let scheme = if module.serves_grpc() { "grpc" } else { "http" };
        match module.is_entry_point() {
            true if self.certificate.is_some() => format!("https://localhost:{port}"),
            true if has("gateway.tls-cert") || has("gateway.acme") => {
                format!("https://{host}:{port}")
            }
            _ if has("tls-cert") => format!("{scheme}s://{host}:{port}"),
            _ => format!("{scheme}://{host}:{port}"),
        }
    }

    pub(super) fn gateway_url(&self) -> String {
        let gateway = modules::started(&self.values)
            .iter()
            .position(|module| module.is_entry_point());
        gateway.map(|index| self.url(index)).unwrap_or_default()
    }

    pub(super) fn admin_address(&self) -> Option<Address> {
        Address::parse(&admin::address(&self.values)).ok()
    }

    pub(super) fn admin_url(&self) -> Option<String> {
        let address = self.admin_address()?;
        let host = address.host.trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let has_tls = !self.values.text("tls-cert").is_empty()
            || (!is_local && self.gateway_url().starts_with("https:"));

        let scheme = if has_tls { "https" } else { "http" };
        Some(format!(
            "{scheme}://{}:{}",
            address.client_host(),
            address.port
        ))
    }

    /// The HTTP and the gRPC address of `--nacos`, if it is set.
    pub(super) fn nacos_addresses(&self) -> Vec<Address> {
        let http = nacos::address(&self.values).and_then(|it| Address::parse(&it).ok());
        let both = http.map(|http| {
            let port = http.port.saturating_add(nacos::GRPC_PORT_OFFSET);
            [http.clone(), Address { port, ..http }]
        });
        both.into_iter().flatten().collect()
    }

    /// The command that calls the gateway.
    pub(super) fn curl(&self) -> String {
        match &self.certificate {
            Some(certificate) => format!("curl --cacert {}", shell_quoted(certificate.ca())),
            None => "curl".to_owned(),
        }
    }

    /// The arguments of `catena run` for these services, without those for the store.
    pub(super) fn args(&self) -> Vec<String> {
        let mut args = vec!["run".to_owned()];
        args.extend(
            modules::started(&self.values)
                .iter()
                .map(|module| module.name().to_owned()),
        );
        args.extend(services::flags(&self.values));
        args
    }
}

/// Leaves out the settings, which can contain secrets.
impl fmt::Debug for ServiceSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:?}", self.name, self.addresses)
    }
}

/// A process that `catena up` keeps running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProcessSpec {
    pub(super) name: String,
    /// The program; `None` for this executable.
    pub(super) program: Option<PathBuf>,
    pub(super) args: Vec<String>,
    pub(super) log: PathBuf,
    /// The data directory, if the process runs a store member.
    pub(super) member_dir: Option<PathBuf>,
    /// Whether the process runs services. They are stopped before any member.
    pub(super) has_services: bool,
    /// The time after which a process that is stopping is killed.
    pub(super) stop_timeout: Duration,
}

impl ProcessSpec {
    /// The flag that tells a member whether to create the cluster or to join it. A member that has
    /// data ignores it.
    ///
    /// The directories of all members are created before the first member starts. So a member
    /// without a directory has lost its data. Two such members must not create an empty cluster
    /// while the third still has the data. A member whose directory is empty has not started yet,
    /// for example because the first start of the cluster was interrupted.
    pub(super) fn cluster_state(&self) -> Option<&'static str> {
        self.member_dir.as_ref().map(|dir| match dir.exists() {
            true => "--initial-cluster-state=new",
            false => "--initial-cluster-state=existing",
        })
    }
}

/// A store member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberSpec {
    pub(super) name: String,
    /// `http` or `https`, for both ports.
    pub(super) scheme: &'static str,
    pub(super) client_port: u16,
    pub(super) peer_port: u16,
    pub(super) data_dir: PathBuf,
    pub(super) log: PathBuf,
    /// The flags of `catena server`, without `--initial-cluster-state`.
    pub(super) flags: Vec<String>,
}

impl MemberSpec {
    pub(super) fn has_data(&self) -> bool {
        SystemDisk.exists(&self.data_dir.join("member"))
    }

    pub(super) fn client_url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.client_port)
    }

    pub(super) fn peer_url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.peer_port)
    }
}
