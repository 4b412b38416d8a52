//! The protocols of agents: OTLP, SkyWalking's and Zipkin's.
//!
//! Each of them is converted to the spans of OTLP. One reader, [`node::Node`], reads protobuf and JSON.
//! It takes an odd value as a missing one, so that the value loses at most its own span.

mod compression;
mod grpc;
mod http;
mod node;
mod otlp;
mod skywalking;
#[cfg(test)]
mod tests;
mod zipkin;

use catena_telemetry::trace::otlp::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{AnyValue, KeyValue, any_value::Value},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span, Status, status::StatusCode},
};
pub(crate) use grpc::grpc_response;
pub(super) use grpc::{SKYWALKING, TraceService, grpc_paths, grpc_routes};
pub(super) use http::{HTTP_PATHS, http_routes};
pub(super) use zipkin::shared_id;

use super::logs::LogRecord;

/// The content of a request.
#[derive(Default)]
pub(super) struct Export {
    pub(super) spans: ExportTraceServiceRequest,
    pub(super) logs: Vec<LogRecord>,
    /// The number of data points, and of log records without a trace.
    pub(super) rejected: i64,
    /// The last service that a log record of SkyWalking has named. Later records may omit it.
    log_service: Option<String>,
}

impl Export {
    fn add_spans(&mut self, attributes: Vec<KeyValue>, spans: Vec<Span>) {
        let resource = Some(Resource {
            attributes,
            ..Resource::default()
        });

        let scope = ScopeSpans {
            spans,
            ..ScopeSpans::default()
        };
        match self.spans.resource_spans.last_mut() {
            Some(last) if last.resource == resource => last.scope_spans.push(scope),
            Some(_) | None => self.spans.resource_spans.push(ResourceSpans {
                resource,
                scope_spans: vec![scope],
                ..ResourceSpans::default()
            }),
        }
    }
}

fn pair(key: String, value: Option<Value>) -> KeyValue {
    KeyValue {
        key,
        value: Some(AnyValue { value }),
        ..KeyValue::default()
    }
}

/// Adds an attribute, unless its text is empty or its key is there already.
fn add(attributes: &mut Vec<KeyValue>, key: &str, text: String) {
    if !text.is_empty() && attributes.iter().all(|it| it.key != key) {
        attributes.push(pair(key.to_owned(), Some(Value::StringValue(text))));
    }
}

fn failure(message: String) -> Status {
    Status {
        message,
        code: StatusCode::Error.into(),
    }
}
