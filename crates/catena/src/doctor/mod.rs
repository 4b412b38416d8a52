//! `catena doctor`: checks that this machine and the store can run what `catena run` would start
//! with the same arguments.
//!
//! Each check returns a [`Finding`](catena_app::module::Finding): the severity, a description, and what to do
//! about it. No check changes anything, apart from a temporary file that is written to measure the
//! disk.

mod access;
mod command;
mod documents;
pub(crate) mod http;
mod machine;
mod queue;
mod rights;
mod store;

pub(crate) use command::run;
