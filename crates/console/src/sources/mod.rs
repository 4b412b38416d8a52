//! The clients of the parts that the console shows.

pub(crate) mod chain;
pub(crate) mod gateway;
pub(crate) mod keys;
mod read_only;
pub(crate) mod store;
