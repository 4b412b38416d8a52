//! Calls of a gRPC service in the same process, and its descriptors.

mod calls;
mod codec;
mod descriptor_pool;
pub(super) mod descriptors;
mod imports;
mod reading;
mod responses;
mod server;
