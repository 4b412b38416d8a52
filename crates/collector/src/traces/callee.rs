//! [`Callee`]: what a client span says about the server that it has called.
//!
//! Agents use several versions of OpenTelemetry's semantic conventions, so most values have several keys.

use catena_registry::balance::Class;
use catena_telemetry::trace::{
    Span,
    otlp::common::v1::{KeyValue, any_value::Value},
};
use http::Uri;

use super::{
    attributes::{cut, find},
    batch::NAME_BYTES_MAX,
};

/// The status `UNKNOWN` of gRPC, which servers in most languages return for an exception.
const GRPC_UNKNOWN: i32 = 2;

#[derive(Default)]
pub(super) struct Callee {
    /// `HOST:PORT`, or empty.
    pub(super) address: String,
    /// The id of the instance, which only Catena's own spans have.
    pub(super) instance: String,
    /// Whether the status blames the request, as 404 does. Agents mark such a client span as failed.
    pub(super) has_refused: bool,
    /// The time until the head of a stream, which only Catena's own spans have.
    pub(super) first_byte_us: Option<i64>,
}

impl Callee {
    pub(super) fn of(attributes: &[KeyValue]) -> Self {
        let http = number(
            attributes,
            &["http.response.status_code", "http.status_code"],
        );
        let http = http.and_then(|status| u16::try_from(status).ok());

        let grpc = number(attributes, &["rpc.grpc.status_code"]).map(|code| code as i32);
        let owned = |text: &str| cut(text, NAME_BYTES_MAX).to_owned();
        Self {
            address: owned(&address(attributes).unwrap_or_default()),
            instance: owned(find(attributes, &["catena.instance"]).unwrap_or("")),
            first_byte_us: number(attributes, &[Span::FIRST_BYTE]),
            has_refused: match grpc {
                Some(code) => code > GRPC_UNKNOWN && Class::of_grpc(code) == Class::Success,
                None => http.is_some_and(|it| it >= 400 && Class::of_http(it) == Class::Success),
            },
        }
    }
}

fn address(attributes: &[KeyValue]) -> Option<String> {
    let host = find(attributes, &["server.address", "net.peer.name"]);
    match (host, number(attributes, &["server.port", "net.peer.port"])) {
        (Some(host), Some(port)) if host.contains(':') && !host.starts_with('[') => {
            Some(format!("[{host}]:{port}"))
        }
        (Some(host), Some(port)) => Some(format!("{host}:{port}")),
        _ => {
            let url: Uri = find(attributes, &["url.full", "http.url"])?.parse().ok()?;
            let default = if url.scheme_str()? == "https" {
                443
            } else {
                80
            };
            Some(format!(
                "{}:{}",
                url.host()?,
                url.port_u16().unwrap_or(default)
            ))
        }
    }
}

fn number(attributes: &[KeyValue], keys: &[&str]) -> Option<i64> {
    let found = attributes.iter().find(|it| keys.contains(&&*it.key))?;
    match found.value.as_ref()?.value.as_ref()? {
        Value::IntValue(number) => Some(*number),
        Value::StringValue(text) => text.parse().ok(),
        _ => None,
    }
}
