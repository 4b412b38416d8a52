//! etcd's configuration: flags, `ETCD_*` environment variables and the configuration file, with
//! etcd's own parsing rules and error texts.
//!
//! ```text
//! arguments ─ parse ──────┐
//! environment ─ parse ────┼─► FlagValues ─ validate ─► ServerSettings { ServerConfig, LogConfig, notices }
//! file ─ config_file ─────┘      ▲
//!                                └ flags: the table of all flags
//! ```
//!
//! If there is a configuration file, all flags and variables are ignored. Setting both a flag and
//! its variable is an error. Warnings are collected as [`Notice`]s, because logging only starts
//! once the settings are known.

mod audit;
mod auth;
pub(crate) mod auto_tls;
mod config_file;
mod config_file_reader;
pub mod flags;
mod gates;
mod http;
mod load;
mod log_outputs;
mod notice;
mod parse;
mod settings;
pub mod syntax;
#[cfg(test)]
mod tests;
mod tls;
mod validate;
mod values;

pub use load::{
    Error, FlagAssignment, from_assignments, read_settings, read_values, settings_from_values,
};
pub(crate) use load::{values_from_arguments, values_from_file};
pub use notice::Notice;
pub use parse::{Action, flag_for_variable};
pub use settings::ServerSettings;
pub(crate) use syntax::parse_initial_cluster;
pub use tls::TlsFlags;
pub use values::FlagValues;
