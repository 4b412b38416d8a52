//! Compares a response of Catena with one of grpc-gateway.

use catena_middleware::extract::json::{self, Value};

use crate::fixture::http_client::Response;

/// The differences that [`compare`] allows, by their names in the documentation.
pub(super) const ALLOWED: [&str; 4] = [
    "envelope",
    "errors",
    "absent fields",
    "metadata of the protocol",
];

/// The keys of generated maps and structs begin with this letter, and no field does.
pub(super) const KEY_PREFIX: char = 'k';

/// Metadata that describes the call, and that only one of the gateways sends to the service.
const PROTOCOL_METADATA: [&str; 7] = [
    ":authority",
    "accept-language",
    "content-length",
    "grpc-accept-encoding",
    "grpcgateway-authorization",
    "traceparent",
    "user-agent",
];

/// Fails with the first difference that is not allowed.
pub(super) fn compare(ours: &Response, theirs: &Response) -> Result<(), String> {
    let differs = |what| {
        Err(format!(
            "{what}: {} {} but {} {}",
            ours.status, ours.body, theirs.status, theirs.body
        ))
    };
    if ours.status != theirs.status {
        return differs("status");
    }
    if metadata(ours) != metadata(theirs) {
        return Err(format!("{:?} but {:?}", metadata(ours), metadata(theirs)));
    }

    let parse = |response: &Response| json::parse(response.body.as_bytes());
    match (parse(ours), parse(theirs)) {
        (Ok(_), Ok(_)) if ours.status != 200 => Ok(()),
        (Ok(Value::Object(envelope)), Ok(theirs)) if envelope.contains_key("code") => {
            compare_values("data", &envelope["data"], &theirs)
        }
        _ if ours.body != theirs.body => differs("body"),
        _ if ours.headers["content-type"] != theirs.headers["content-type"] => {
            differs("media type")
        }
        _ => Ok(()),
    }
}

fn metadata(response: &Response) -> Vec<(&str, &[u8])> {
    let headers = response
        .headers
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_bytes()));
    let mut metadata: Vec<_> = headers
        .filter(|(name, _)| name.starts_with("grpc-") && *name != "grpc-metadata-content-type")
        .collect();
    // The values of one name keep their order.
    metadata.sort_by_key(|(name, _)| *name);
    metadata
}

/// Numbers are parsed from their text, and are equal only if all their bits are.
fn compare_values(path: &str, ours: &Value, theirs: &Value) -> Result<(), String> {
    let bits = |number: &str| number.parse::<f64>().unwrap().to_bits();
    match (ours, theirs) {
        (Value::Number(ours), Value::Number(theirs)) if bits(ours) == bits(theirs) => Ok(()),
        (Value::Array(ours), Value::Array(theirs)) if ours.len() == theirs.len() => {
            let mut pairs = ours.iter().zip(theirs);
            pairs.try_for_each(|(ours, theirs)| compare_values(path, ours, theirs))
        }
        (Value::Object(ours), Value::Object(theirs)) => {
            let keys = ours
                .keys()
                .chain(theirs.keys().filter(|key| !ours.contains_key(*key)));
            let mut keys = keys.filter(|key| !PROTOCOL_METADATA.contains(&key.as_str()));
            keys.try_for_each(|key| match (ours.get(key), theirs.get(key)) {
                (Some(ours), Some(theirs)) => {
                    compare_values(&format!("{path}.{key}"), ours, theirs)
                }
                (None, Some(Value::Null)) if !key.starts_with(KEY_PREFIX) => Ok(()),
                (ours, theirs) => Err(format!("{path}.{key}: {ours:?} but {theirs:?}")),
            })
        }
        _ if ours == theirs => Ok(()),
        _ => Err(format!("{path}: {ours:?} but {theirs:?}")),
    }
}
