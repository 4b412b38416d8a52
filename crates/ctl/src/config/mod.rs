//! `catena ctl config`: configuration documents, their versions, and the instances that follow
//! them.

mod archive;
mod document;
mod gray;
mod schema;
mod seal;
mod verdict;

pub(crate) use document::{Command, run};
pub(crate) use seal::run as run_without_store;
