//! etcd's gRPC services, one file each.
//!
//! All handlers have the same structure: validate the request, call raft or store, map the error,
//! and fill in the response header.
//!
//! A call passes through these steps; there is no router:
//!
//! ```text
//! path ─► rpc_table::find_index ─► interceptor (checks, metrics, limits) ─► access ─► handler ─► ResponseBody
//! ```
//!
//! KV, Watch and Lease, which are called most, are implemented directly on HTTP/2 (see [`grpc`]).
//! All other services use the server stubs of tonic.

mod auth;
pub(crate) mod cluster;
mod election;
pub(crate) mod grpc;
mod health;
pub(crate) mod kv;
pub(crate) mod lease;
mod lock;
pub(crate) mod maintenance;
mod services;
pub(crate) mod snapshot;
pub(crate) mod watch;
mod watch_access;

pub(crate) use self::services::Services;
