//! The headers of a request that reach the gRPC services.

use std::time::Duration;

use catena_api::grpc_timeout;
use http::{HeaderMap, HeaderName, header};
use tonic::{Status, metadata::GRPC_CONTENT_TYPE};

/// The metadata of a call: the header `Authorization`, and `Grpc-Metadata-NAME` as `NAME`. Names
/// that belong to the gRPC protocol itself cannot be set.
pub(crate) fn of_request(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let name = match name.as_str().strip_prefix("grpc-metadata-") {
            Some(name) if !name.starts_with("grpc-") => HeaderName::try_from(name).ok(),
            _ => (name == header::AUTHORIZATION).then_some(header::AUTHORIZATION),
        };
        if let Some(name) = name {
            metadata.append(name, value.clone());
        }
    }
    metadata.insert(header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
    metadata
}

/// The time limit in the header `Grpc-Timeout`. As in etcd, zero means no limit.
pub(crate) fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(value) = headers.get("grpc-timeout") else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(value.as_bytes());
    match grpc_timeout::parse(&text) {
        Some(timeout) => Ok((!timeout.is_zero()).then_some(timeout)),
        None => Err(Status::invalid_argument(format!(
            "invalid grpc-timeout: {text}"
        ))),
    }
}
