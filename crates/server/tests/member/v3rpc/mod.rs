//! etcd's gRPC services on a cluster of one member. Facts that also hold for etcd belong in
//! `tests/store/conformance`.

mod auth;
mod cluster;
mod election;
mod health;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod watch;
