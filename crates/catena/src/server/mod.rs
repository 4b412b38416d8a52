//! `catena server`: runs one member, configured as etcd is.

mod advice;
mod command;
mod discovery;
mod expiry;
mod help;
mod initial_cluster;
mod log;
pub(crate) mod open_ports;

pub(crate) use advice::{REJOIN_ADVICE, advice_for, shell_quoted};
pub(crate) use command::{failure_message, main, start};
pub(crate) use discovery::{SrvDiscovery, discover_members};
pub(crate) use help::help_text;
pub(crate) use initial_cluster::check_initial_cluster;
pub(crate) use log::{MemberOutputs, Rotation, init_log};
