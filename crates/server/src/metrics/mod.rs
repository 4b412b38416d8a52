//! The metrics of a member, under etcd's names.
//!
//! Events are counted when they happen. Current values, such as sizes, indexes and revisions, are
//! read when `/metrics` is requested; see `state`.

mod disk;
mod gauge_guard;
mod health;
mod mvcc;
mod observer;
pub(crate) mod peer_gauges;
mod peers;
mod pending_proposal;
mod rpc;
mod server;
mod state;

use self::{disk::DiskMetrics, mvcc::MvccMetrics, peers::PeerMetrics, rpc::RpcMetrics};
pub(crate) use self::{
    gauge_guard::GaugeGuard,
    observer::MetricsObserver,
    server::{RejectReason, ServerMetrics},
};
