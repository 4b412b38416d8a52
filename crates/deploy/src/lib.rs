//! Internal: `catena cluster` writes the files of a cluster with TLS and authentication on every port.
//!
//! ```text
//! DIR/cluster.toml          the description: hosts, the order chain, settings, programs
//! DIR/files/                further files for all machines
//! DIR/admin/                the authority and its key, the certificate of `root`, the key for tokens
//! DIR/machines/HOST/        certificate, settings and systemd unit of one member with services
//! DIR/programs/NAME/HOST/   certificates, variables and systemd unit of a program
//! DIR/clients/NAME/         the certificate of a user of the store
//! ```
//!
//! A `plan` generates the folders of machines and programs from the `description`. One authority
//! signs all certificates. The peer ports accept only the common name of members, which no client
//! can get.

mod commands;
mod decide;
mod disk;
mod kubernetes;
mod model;
mod remote;
#[cfg(test)]
mod tests;

use catena_ctl::modules;
use catena_terminal::{print, print_to_stderr};
pub use commands::command::{ClusterCommand, main};
pub use decide::machine::{INSTALLED_AT, STATE_DIR};
pub use disk::authority::{Authority, CA, Holder, MEMBER_NAME, ROOT, VALIDITY_DAYS};
pub use disk::files::{client_variables, create_folder, replace_file};
