//! [`TlsSettings`]: the files and rules for one kind of connections.

use std::path::PathBuf;

use super::{PeerNames, Protocols};

/// The files of a certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, which its intermediate certificates may follow.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// The files and rules for one kind of connections, such as those between members. The default is a
/// client without a certificate that trusts the authorities of the system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsSettings {
    /// The certificate of this program. Without it, no connection can be accepted.
    pub identity: Option<Identity>,
    /// The certificate for outgoing connections, if it is not `identity`.
    pub client_identity: Option<Identity>,
    /// The trusted authorities. Default: those of the system.
    pub authorities: Option<PathBuf>,
    /// Whether clients must present a trusted certificate.
    pub verifies_clients: bool,
    /// Whether outgoing connections accept any certificate.
    pub trusts_any_server: bool,
    /// A file with revocation lists, in PEM or DER format.
    pub revocation_list: Option<PathBuf>,
    /// If not empty, a peer's certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
    /// If not empty, a peer's certificate must be valid for one of these hosts.
    pub allowed_hosts: Vec<String>,
    /// Versions and cipher suites.
    pub protocols: Protocols,
}

impl TlsSettings {
    pub(super) fn allows(&self, names: &PeerNames) -> bool {
        let (common_names, hosts) = (&self.allowed_common_names, &self.allowed_hosts);
        (common_names.is_empty() || common_names.contains(&names.common_name))
            && (hosts.is_empty() || hosts.iter().any(|host| names.is_valid_for(host)))
    }
}
