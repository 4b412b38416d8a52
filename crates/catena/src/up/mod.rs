//! `catena up`: starts and supervises a cluster on this machine.
//!
//! ```text
//! catena up ─┬─ catena run SERVICES --registry=embedded --name infra1 …   stdin: a pipe held by `up`; stderr: <data-dir>/infra1.log
//!            ├─ catena run SERVICES --registry=embedded --name infra2 …
//!            └─ catena run SERVICES --registry=embedded --name infra3 …
//!
//! catena up --etcd PATH|ENDPOINTS ─┬─ etcd --name infra1 …   three processes, or none with ENDPOINTS
//!                                  └─ catena run SERVICES --endpoints …   three processes
//! ```
//!
//! Each member also runs the gateway and the other local services, which register in the
//! cluster and find each other there; with `--members-only` it is a plain `catena server`. With
//! `--etcd`, the same services run on a real etcd. With `--tls`, the gateways serve HTTPS. With
//! `--store-tls`, the members use TLS and require certificates.
//!
//! The processes run this same executable, in process groups of their own, so Ctrl-C reaches only
//! `up`. It then stops them in order: first all services, because deregistering needs a store with
//! a quorum, and then the members.
//!
//! - A process stops when its stdin pipe closes. `up` closes the pipe to stop it; if `up` is
//!   killed, the pipe closes by itself.
//! - A real etcd ignores the pipe. `up` stops it by SIGTERM; it keeps running if `up` is killed.
//! - A process that dies is restarted after a pause, which grows while it keeps dying.
//!   If no member, or no process with services, has ever been ready, `up` gives up and fails.
//! - A process is ready only when its services may use their databases. `up` prints why it waits.
//! - A member that the cluster has removed or rejects, or whose data is damaged, is not restarted,
//!   because only the user can add it again.

mod certificate;
mod command;
mod engine;
mod exit_reason;
mod plan;
mod ports;
mod report;
mod services;
mod spec;
mod store_tls;
mod supervisor;
#[cfg(test)]
mod tests;

pub(crate) use command::{UpOptions, main};
