//! The clients of the parts that the console shows.

pub(crate) mod document;
pub(crate) mod gateway;
mod instance_keys;
pub(crate) mod keys;
pub(crate) mod outline;
pub(crate) mod protected;
mod read_only;
pub(crate) mod routes;
pub(crate) mod splits;
pub(crate) mod store;
pub(crate) mod survey;
pub(crate) mod values;
