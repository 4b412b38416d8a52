//! TLS on the ports of a member.
//!
//! A handshake runs in the task of its connection, never in the accept loop. It counts towards the
//! connection limit of its port, and has a time limit. `catena_tls` verifies certificates and
//! reloads their files.

mod config;
mod handshake;
mod peer_address;

pub use self::config::{MemberTls, TlsUrls};
pub(super) use self::handshake::{Opened, Remote};
pub(crate) use self::handshake::{OverTls, Security};
