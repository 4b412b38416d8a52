//! The layouts whose value is only `host:port`: go-zero and plain.

use super::Unreadable;
use crate::{Endpoint, Instance, Scheme, ServiceName};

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

pub(super) fn decode_go_zero(
    service: &ServiceName,
    rest: &str,
    text: &str,
) -> Result<Instance, Unreadable> {
    let endpoint = endpoint(Scheme::Grpc, text, "the value")?;
    Ok(Instance::new(service.clone(), rest, vec![endpoint]))
}

/// The instance gets an HTTP and a gRPC endpoint, because the value does not contain the protocol.
pub(super) fn decode_plain(
    service: &ServiceName,
    rest: &str,
    text: &str,
) -> Result<Instance, Unreadable> {
    let http = endpoint(Scheme::Http, text, "the value")?;
    let grpc = Endpoint {
        scheme: Scheme::Grpc,
        ..http.clone()
    };
    Ok(Instance::new(service.clone(), rest, vec![http, grpc]))
}

/// Parses `host:port`. `what` names the text in the error.
pub(super) fn endpoint(scheme: Scheme, text: &str, what: &str) -> Result<Endpoint, Unreadable> {
    let endpoint = Endpoint::at(scheme, text);
    endpoint
        .map_err(|_invalid| Unreadable(format!("{what} is not an address of the form host:port")))
}
