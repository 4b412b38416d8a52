//! The processes of a local cluster, and the store that they use.

use std::path::PathBuf;

use super::certificate::DevelopmentCertificate;
use crate::{modules, server::shell_quoted};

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
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServiceSpec {
    /// Name of their process, if they have their own.
    pub(super) name: String,
    /// The port of each service of [`modules::local`]; 0 means any free port.
    pub(super) ports: Vec<u16>,
    /// The certificate of the gateway, if it serves HTTPS.
    pub(super) certificate: Option<DevelopmentCertificate>,
    /// The value of `--auth`, if requests need a token.
    pub(super) auth: Option<String>,
    /// Further flags of `catena run`.
    pub(super) flags: Vec<String>,
    pub(super) log: PathBuf,
}

impl ServiceSpec {
    /// The URL of the service at an index of [`modules::local`].
    pub(super) fn url(&self, index: usize) -> String {
        let port = self.ports[index];
        match (modules::local()[index].is_entry_point(), &self.certificate) {
            (true, Some(_)) => format!("https://localhost:{port}"),
            (true, None) => format!("http://127.0.0.1:{port}"),
            (false, _) => format!("grpc://127.0.0.1:{port}"),
        }
    }

    pub(super) fn gateway_url(&self) -> String {
        let gateway = modules::local()
            .iter()
            .position(|module| module.is_entry_point());
        gateway.map(|index| self.url(index)).unwrap_or_default()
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
            modules::local()
                .iter()
                .map(|module| module.name().to_owned()),
        );
        for (module, port) in modules::local().iter().zip(&self.ports) {
            let name = module.name();
            args.push(format!("--{name}-listen=127.0.0.1:{port}"));
            if let Some(tls) = self
                .certificate
                .as_ref()
                .filter(|_| module.is_entry_point())
            {
                args.push(format!("--{name}-tls-cert={}", tls.certificate().display()));
                args.push(format!("--{name}-tls-key={}", tls.key().display()));
                args.push(format!("--console-gateway={}", self.gateway_url()));
                args.push(format!("--console-gateway-ca={}", tls.ca().display()));
            }
        }
        args.extend(self.auth.iter().map(|auth| format!("--auth={auth}")));
        args.extend(self.flags.iter().cloned());
        args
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
    pub(super) fn client_url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.client_port)
    }

    pub(super) fn peer_url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.peer_port)
    }
}
