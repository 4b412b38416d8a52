//! The layouts whose value is only `host:port`: go-zero and plain.

use crate::{Endpoint, Instance, Scheme};

/// The address for gRPC clients: that of the first gRPC endpoint, or else of the first endpoint.
pub(super) fn rpc_address(instance: &Instance) -> String {
    let rpc = instance.endpoint(&[Scheme::Grpc, Scheme::Grpcs]);
    let address = rpc.or(instance.endpoints.first());
    address.map(Endpoint::address).unwrap_or_default()
}

/// The first address. The plain layout does not store the protocol.
pub(super) fn any_address(instance: &Instance) -> String {
    let first = instance.endpoints.first();
    first.map(Endpoint::address).unwrap_or_default()
}
