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
//! One CA signs all certificates. The peer ports accept only the common name of members, which no
//! client can get.
//!
//! Each module imports only from the modules above it in this table:
//!
//! | module | contents |
//! |---|---|
//! | `model` | the description and its values, the names of files, and what the [`Binary`] passes in |
//! | `decide` | functions without I/O: what the folders contain, and which changes are allowed |
//! | `disk` | reads and writes the directory |
//! | `remote` | requests to the running cluster |
//! | `kubernetes` | `catena cluster kubernetes` |
//! | `commands` | the command line, and the steps of the other subcommands |

mod commands;
mod decide;
mod disk;
mod kubernetes;
mod model;
mod remote;
#[cfg(test)]
mod tests;

pub use commands::{ClusterCommand, main};
pub use disk::{
    authority::{Authority, VALIDITY_DAYS},
    files::{create_folder, replace_file},
    variables::client_variables,
};
pub use model::{
    binary::{Binary, Catalog, Grant, VariableNames},
    holder::{Holder, MEMBER_NAME, ROOT},
    layout::{CA, INSTALLED_AT, STATE_DIR},
};
