//! Internal: certificates and private keys for TLS clients and servers.
//!
//! | you want to | use |
//! |---|---|
//! | present a certificate | [`read_identity`] |
//! | verify the certificate of a server or a client | [`Trust`] |
//! | say why a handshake failed | [`handshake_failure`] |
//! | use renewed certificates without a restart | [`Reloader`] |
//! | accept and open connections with the settings of a store member | [`TlsContext`] |
//! | find out why others would refuse the certificates of a member | [`CertificateFault`] |
//!
//! Files are in PEM format. A file is read whole or refused, and no error contains any of its text.

mod context;
mod der;
mod ecdsa;
mod end_entity;
mod error;
mod handshake;
mod identity;
#[cfg(feature = "issue")]
#[doc(hidden)]
pub mod issue;
#[doc(hidden)]
pub mod jws;
mod pem;
mod provider;
mod reloader;
mod server_names;
mod summary;
#[cfg(test)]
mod tests;
mod trust;
mod validity;
mod verifier;
mod x509;

pub use context::{
    Accepted, CertificateFault, Identity, PeerNames, Protocols, Refusal, Stream, TlsContext,
    TlsSettings, TlsVersion, socket_server_name,
};
pub use error::{FileError, Unusable};
pub use handshake::handshake_failure;
pub use identity::{parse_identity, read_identity};
pub use pem::{read_certificates, read_key};
pub use provider::ring_provider;
pub use reloader::Reloader;
pub use trust::{Trust, read_roots, unverified_client_config};
#[doc(hidden)]
pub use {
    context::Peers,
    server_names::{HostCertificates, ServerCertificates, lifetime},
    summary::Summary,
    validity::expiry,
    x509::{common_name, uri_name},
};
