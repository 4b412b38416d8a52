//! Requests to the running cluster.

pub(crate) mod delivery;
pub(crate) mod members;
