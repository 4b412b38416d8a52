//! Client for the store.
//!
//! The [`guide`] has examples of reads, transactions, watches, locks and elections.
//!
//! - [`Kv`] is the interface of the store: range, put, delete, txn, compaction, leases and watches.
//!   A service that uses `Arc<dyn Kv>` works with a store in its own process as well as with a
//!   remote one.
//! - [`Remote`] implements `Kv` over etcd's gRPC API, for a Catena cluster or a real etcd.
//!   [`Remote::builder`] connects with TLS or as a user. The crate `server` implements `Kv` for a
//!   member in the same process.
//! - [`KeepAlive`] renews a lease and reports when it is lost. [`Session`] owns a lease that is
//!   kept alive.
//! - [`Mutex`] and [`Election`] implement etcd's recipes on any `Kv`. The free functions in
//!   [`mutex`] and [`election`] take a lease instead of a session; etcd's Lock and Election
//!   services are built on them.
//!
//! Requests and responses are the messages of [`catena_api`], which are plain structs with
//! `Default`. [`request`] creates the common ones.
//!
//! Deliberately absent are a cache, retries of writes whose outcome is unknown (only the caller can
//! find out what happened, see [`Error::is_unknown_outcome`]), and functions for administrative
//! requests (members, maintenance, auth). [`Remote::call`] sends them with the stubs of
//! [`catena_api`]. Only locks and elections repeat a write: the conditional deletion of their key.

#[doc(hidden)]
pub mod actor;
mod backoff;
#[doc(hidden)]
pub mod cadence;
pub mod election;
mod error;
#[doc(hidden)]
pub mod follow;
mod keepalive;
mod kv;
pub mod mutex;
#[doc(hidden)]
pub mod nesting;
mod queue;
mod remote;
pub mod request;
mod session;
#[doc(hidden)]
pub mod slow_store;
pub mod watch;

#[cfg(all(doc, not(doctest)))]
#[doc = include_str!("guide.md")]
pub mod guide {}

pub use backoff::Backoff;
pub use election::{Election, Leadership, Observer};
pub use error::{Error, Result};
pub use keepalive::{KeepAlive, LeaseState};
pub use kv::Kv;
pub use mutex::{Lock, Mutex};
pub use remote::{Options, Remote, RemoteBuilder, Retry};
pub use session::{Session, SessionOptions};
pub use watch::{WatchResponse, WatchSender, Watcher};

/// The messages used by [`Kv`].
pub mod pb {
    pub use catena_api::{
        Event, EventType, KeyValue, KeyValueView,
        etcd::{electionpb::LeaderKey, etcdserverpb::*},
    };
}
