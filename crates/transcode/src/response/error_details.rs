//! The details of a gRPC error for which the JSON of errors has no key of its own.

use base64::{Engine, prelude::BASE64_STANDARD};
use prost::Message;
use prost_reflect::prost_types::Any;
use serde_json::json;
use tonic::Status;
use tonic_types::pb;

use super::json_writer::JsonWriter;
use crate::schema::any_types::TypeResolver;

/// The details of a status that the client would not get otherwise.
pub(super) fn remaining(status: &Status) -> Vec<Any> {
    let mut details = pb::Status::decode(status.details())
        .unwrap_or_default()
        .details;
    details.retain(|detail| is_needed(detail).unwrap_or(true));
    details
}

/// `None` if the detail is malformed.
fn is_needed(detail: &Any) -> Option<bool> {
    let value = &detail.value[..];
    Some(match detail.type_url.rsplit('/').next()? {
        // Stack traces are not for clients, like the causes of all errors.
        "google.rpc.DebugInfo" => false,
        // The client gets the header `Retry-After`.
        "google.rpc.RetryInfo" => false,
        "google.rpc.ErrorInfo" => {
            let info = pb::ErrorInfo::decode(value).ok()?;
            // `http-status` is the status of the response.
            !info.domain.is_empty() || info.metadata.keys().any(|key| key != "http-status")
        }
        "google.rpc.BadRequest" => {
            let violations = pb::BadRequest::decode(value).ok()?.field_violations;
            let mut violations = violations.iter();
            violations.any(|field| !field.reason.is_empty() || field.localized_message.is_some())
        }
        _ => true,
    })
}

/// A JSON array with the details. One whose type is unknown has its bytes in `value`, in base64.
pub(super) fn to_json(details: &[Any], types: &mut TypeResolver<'_>) -> String {
    let details = details.iter().map(|Any { type_url, value }| {
        let mut json = Vec::new();
        match JsonWriter::new(&mut json, types).any(type_url, value.clone().into()) {
            Ok(()) => String::from_utf8_lossy(&json).into_owned(),
            Err(_cause) => {
                json!({"@type": type_url, "value": BASE64_STANDARD.encode(value)}).to_string()
            }
        }
    });
    format!("[{}]", details.collect::<Vec<_>>().join(","))
}
