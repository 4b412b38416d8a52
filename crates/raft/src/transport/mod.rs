//! The peer transport: the connections between the members, on the peer port.
//!
//! - [`Transport`] implements [`catena_runtime::Network`] and serves the calls of the other
//!   members;
//! - [`AddressBook`] holds the addresses of the members;
//! - [`discover`] asks a running cluster for its members, before this member has an identity;
//! - [`rejoin`] has the calls with which a member without data founds or rejoins its cluster.
//!
//! A connection begins with a handshake over gRPC. It checks the protocol version, the cluster, both member
//! ids and the *incarnation* of the data directory. It returns a session id, which no other
//! process accepts. A member that was removed, or has
//! lost its data, is refused with a text that names the commands to run. The member stops when it
//! reads this text. Each member makes a handshake with all others, even if Raft does not call them.
//! After the handshake, the two members compare their histories; see [`crate::Introducer`].
//!
//! With the session id, the member then opens a *link*, which carries plain frames (`link`). If the
//! peer has no links, calls and streams use the gRPC connection instead (`grpc_session`).
//!
//! A member connects with TLS if the peer URL has the scheme `https` or `unixs`.
//!
//! A member uses three connections to each peer, so that entries never delay a heartbeat, and a
//! snapshot delays neither.

mod address_book;
mod dial;
mod discovery;
mod greeting;
mod grpc_session;
mod handshake;
mod incarnations;
mod level;
mod link;
mod network;
mod peer_connection;
mod peer_socket;
pub mod rejoin;
mod restored;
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

/// Interval between the pings on a connection. A connection that is silent for two intervals is closed.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// Metadata key of the session id.
const SESSION_KEY: &str = "catena-session";

/// Metadata key of the method of a stream.
const METHOD_KEY: &str = "catena-method";
