//! `catena status`, and the probes that ask the members of the store for the health checks.

mod command;
pub(crate) mod embedded;
mod probe;
mod remote;
mod replies;

pub(crate) use command::{Options, run};
pub(crate) use remote::RemoteProbe;
