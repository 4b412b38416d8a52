//! `catena server`: runs one member, configured as etcd is.

mod advice;
mod command;
mod discovery;
mod expiry;
mod help;
mod initial_cluster;
mod lock_out;
mod log;
pub mod open_ports;
mod renewal;
pub(crate) mod root_password;
mod startup;

pub use advice::advice_for;
pub use advice::{REJOIN_ADVICE, shell_quoted};
pub use command::{failure_message, main};
pub(crate) use discovery::SrvDiscovery;
pub use discovery::discover_members;
pub use help::help_text;
pub use initial_cluster::check_initial_cluster;
pub use log::init_log;
pub(crate) use log::{MemberOutputs, Rotation};
pub use startup::start;
