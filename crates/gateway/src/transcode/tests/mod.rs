//! Calls of a gRPC service in the same process, and its descriptors.

mod calls;
mod descriptor_pool;
pub(super) mod descriptors;
mod reading;
mod server;
