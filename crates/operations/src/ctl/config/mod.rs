//! `catena ctl config`: configuration documents, their versions, and the instances that follow
//! them.

mod archive;
mod author;
mod document;
mod gray;
mod schema;
mod seal;
mod verdict;

pub(super) use author::verified_author;
pub(super) use document::{Command, run};
pub(super) use seal::run as run_without_store;
