//! `catena cluster`: the files of a cluster with TLS and authentication on every port.
//!
//! ```text
//! DIR/admin/           the authority and its key, the certificate of `root`, the key for tokens
//! DIR/machines/HOST/   certificate, settings and systemd unit of one member with services
//! DIR/clients/NAME/    the certificate of a user of the store
//! ```
//!
//! The folders are the only record of the machines and clients. One authority signs all
//! certificates. The peer ports accept only the common name of members, which no client can get.

mod authority;
mod command;
mod directory;
mod files;
mod host;
mod kubernetes;
mod machine;
mod members;
#[cfg(test)]
mod tests;

pub use authority::{Authority, CA, Holder, MEMBER_NAME, ROOT, VALIDITY_DAYS};
pub use command::{ClusterCommand, main};
pub use files::{client_variables, create_folder, replace_file};
