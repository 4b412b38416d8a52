//! `catena ctl config`: configuration documents, their versions, and the instances that follow
//! them.

mod archive;
mod document;
mod gray;
mod publisher;
mod schema;
mod seal;
pub(crate) mod verdict;

pub(crate) use document::{AuthorArg, Command, ForceArg, read_input, run};
pub(crate) use publisher::Publisher;
pub(crate) use seal::run as run_without_store;
