//! Internal: `catena ctl` manages the registry, the configuration centre, accounts and the rights
//! of services from a terminal. `catena apply` and `catena export` are here too.
//!
//! There is one module per resource. For keys, leases and members, use etcdctl, which works
//! unchanged.
//!
//! The binary assembles the command line from [`StoreOptions`], [`Resource`] and
//! [`service_commands`], and passes its list of built-in services to each command.

mod audit;
mod auth;
mod clients;
mod command;
mod config;
mod database;
mod folder;
mod grant;
mod private_file;
mod secrets;
mod service;
mod store_options;
mod svc;

pub use audit::reported;
pub use auth::AUTH_VARIABLE;
use catena_terminal::{print, print_to_reader, print_to_stderr};
pub use command::{Resource, run};
pub use folder::{ApplyOptions, ExportOptions, apply, export};
pub use grant::grant_to_certificate;
pub use secrets::replace_secrets_once;
pub use service::{ServiceCommand, service_commands};
pub use store_options::StoreOptions;
