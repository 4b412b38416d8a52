//! Fixtures and the harness of the test suites: real programs, members as real processes, clients,
//! and named cases.
//!
//! - [`suite`]: the harness: [`Suite`], [`Case`], and [`Pool`]s of clusters that cases share;
//! - [`members`]: [`Cluster`] and [`Member`] on free loopback ports, of a [`Target`]: etcd or
//!   Catena, with the same flags, and with TLS if their setup has a [`Security`];
//! - [`client`]: [`Client`] for etcd's gRPC services without retries or failover, [`WatchStream`],
//!   [`Load`], plain HTTP;
//! - [`programs`]: etcd's own programs and others, installed once into `target/peers`, and [`Tool`]
//!   to run them;
//! - [`fake_store`]: a store in memory, for tests with paused time or injected faults;
//! - `machine`: disks, networks and system calls with faults, on Linux;
//! - [`wait_until`]: waits for a condition; tests use it instead of a fixed sleep.
//!
//! Every process and directory is owned by a value. Dropping a [`Cluster`] kills its members and
//! removes their data. If the test is failing at that moment, the end of each member's log is
//! printed.

pub mod client;
pub mod fake_store;
mod files;
mod git;
#[cfg(target_os = "linux")]
pub mod machine;
pub mod members;
pub mod programs;
pub mod suite;
mod wait;

pub use client::{
    Client, HttpResponse, Load, NacosClient, WatchStream, format_events, http_get, http_request,
    http_request_with, http_send, message, prefix_end, verify_acknowledged,
};
pub use files::{copy_dir, put_back};
pub use git::{commit, git};
pub use members::{
    Authority, Cluster, CpuQuota, Member, Migration, Pair, Placement, Security, Setup, Target,
    catena_binary, free_port, free_port_range,
};
pub use programs::{RunningTool, Tool, ToolOutput, cargo, root};
pub use suite::{Case, Pool, Suite, is_extended, skip, with_time_limit};
pub use wait::{eventually, until, wait_until};
