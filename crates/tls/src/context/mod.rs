//! TLS as the members of a store use it: [`TlsSettings`] has the meaning of etcd's flags, and
//! [`TlsContext`] makes the handshakes.
//!
//! A peer's certificate passes these checks, in both directions:
//!
//! 1. a trusted authority has issued it ([`Trust`](crate::Trust));
//! 2. neither it nor one of its intermediate certificates is on the revocation list;
//! 3. it has one of the allowed names.
//!
//! Each handshake uses the current files. Sessions are never resumed, because a resumed session
//! would skip these checks.

mod faults;
mod files;
mod handshakes;
mod names;
mod peers;
mod protocols;
mod revocation;
mod settings;

pub use faults::CertificateFault;
pub use handshakes::{Accepted, Refusal, Stream, TlsContext};
pub use names::{PeerNames, socket_server_name};
pub use peers::Peers;
pub use protocols::{Protocols, TlsVersion};
pub use settings::{Identity, TlsSettings};
