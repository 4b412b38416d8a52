//! Internal: `catena ctl` manages the registry, the configuration centre, accounts and the rights
//! of services from a terminal.
//!
//! There is one module per resource. For keys, leases and members, use etcdctl, which works
//! unchanged.

mod audit;
mod auth;
mod command;
mod config;
mod database;
mod grant;
pub mod modules;
mod private_file;
mod queue;
mod service;
mod svc;

pub use auth::AUTH_VARIABLE;
use catena_terminal::{print, print_to_reader, print_to_stderr};
pub use command::{CtlOptions, run};
pub use grant::grant_to_certificate;
