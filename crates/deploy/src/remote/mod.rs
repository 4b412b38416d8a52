//! Requests to the running cluster.

pub(crate) mod members;
