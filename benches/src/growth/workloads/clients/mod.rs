//! The kinds of clients in a workload. Each client has its own connection, and checks its responses.

pub(super) mod bystander;
mod gateway;
mod lease_holder;
pub(super) mod lists;
pub(super) mod locks;
mod watcher;
pub(super) mod writer;

pub(super) use gateway::Gateway;
pub(super) use lease_holder::LeaseHolder;
pub(super) use watcher::Watcher;
