//! Internal: the command line of a store member, and the tools for its data directory.
//!
//! [`config`] reads etcd's flags, and [`server`] runs a member with them. [`snapshot`],
//! [`rebuild`] and [`migrate`] create its data directory. The other commands of the `catena` program
//! also use [`files`], [`shutdown`], [`notify`] and [`remote_store`]. [`program`] selects the command,
//! in both `catena` and `catena-store` ([`store_program`]).

pub mod config;
pub mod container;
pub mod files;
pub mod fuzzing;
pub mod heal;
pub mod kubernetes;
pub mod migrate;
pub mod notify;
pub mod program;
pub mod rebuild;
pub mod remote_store;
mod requests;
pub mod sandbox;
pub mod server;
pub mod short_help;
pub mod shutdown;
pub mod snapshot;
pub mod store_program;
pub mod version;

use catena_terminal::{print, print_to_stderr};
