//! The peer transport: gRPC between the members, on the peer port.
//!
//! - [`Transport`] implements [`catena_runtime::Network`] and serves the calls of the other
//!   members;
//! - [`AddressBook`] holds the addresses of the members;
//! - [`discover`] asks a running cluster for its members, before this member has an identity;
//! - [`rejoin`] has the calls with which a member without data founds or rejoins its cluster.
//!
//! A connection begins with a handshake. It checks the protocol version, the cluster, both member
//! ids and the *incarnation* of the data directory. It returns a session id, which every call
//! carries, so a call that reaches another process is refused. A member that was removed, or has
//! lost its data, is refused with a text that names the commands to run. The member stops when it
//! reads this text. Each member makes a handshake with all others, even if Raft does not call them.
//! After the handshake, the two members compare their histories; see [`crate::Introducer`].
//!
//! A member connects with TLS if the peer URL has the scheme `https` or `unixs`.
//!
//! A member uses three connections to each peer, so that entries never delay a heartbeat, and a
//! snapshot delays neither.

mod address_book;
mod dial;
mod discovery;
mod greeting;
mod handshake;
mod incarnations;
mod level;
mod network;
mod peer_connection;
pub mod rejoin;
mod restored;
mod reused_stream;

mod server;
mod sessions;
mod status;

use std::time::Duration;

pub use address_book::AddressBook;
pub use discovery::{ClusterInfo, discover};
pub use network::Transport;
pub use restored::REPLACED_CLUSTER;

/// The version of the peer protocol in a cluster of level 0. Each level adds one.
const PROTOCOL_VERSION: u32 = 1;

/// Largest frame: the largest entry and its envelope.
const FRAME_BYTES_MAX: usize = 36 << 20;

/// HTTP/2 window of a stream. It equals the limit on unanswered entries, so HTTP/2 never limits
/// replication first.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;

/// HTTP/2 window of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Interval after which an idle connection is probed. Without an answer within the same time the
/// connection is closed.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// Metadata key of the session id.
const SESSION_KEY: &str = "catena-session";

/// Metadata key of the method of a stream.
const METHOD_KEY: &str = "catena-method";
