//! The commands that the scripts in `tests/scripts` consist of.

mod auth;
mod cluster;
mod engine;
mod format;
mod kv;
mod lease;
mod parse;
mod runner;
mod watch;

pub(crate) use runner::run;
