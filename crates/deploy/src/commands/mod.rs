//! The subcommands. Each reads the directory, decides, carries out the result, and returns a report.

mod command;
mod init;
mod instructions;
mod keys;
mod machines;
mod replace_keys;
mod update;

pub use command::{ClusterCommand, main};
