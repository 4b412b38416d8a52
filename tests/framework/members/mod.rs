//! Members and clusters that a test starts, kills, pauses and stops.

mod authority;
mod cluster;
mod cpu_quota;
mod in_process;
mod member;
mod migration;
mod ports;
mod security;
mod target;

pub use authority::{Authority, Pair};
pub use cluster::{Cluster, Setup};
pub use cpu_quota::CpuQuota;
pub use member::{Member, Placement};
pub use migration::Migration;
pub use ports::{free_port, free_port_range};
pub use security::Security;
pub use target::{Target, catena_binary};
