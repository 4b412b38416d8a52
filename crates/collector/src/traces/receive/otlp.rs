//! The messages of OpenTelemetry's protocol.

use catena_telemetry::trace::otlp::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{AnyValue, ArrayValue, KeyValue, KeyValueList, any_value::Value},
    trace::v1::{
        Span, Status,
        span::{Event, Link},
    },
};
use prost::Message;

use super::{Export, node::Node, pair};
use crate::traces::{
    attributes::find,
    batch::service_name,
    logs::{LogRecord, severity},
};

/// Deeper values are left out.
const DEPTH_MAX: usize = 16;

/// The names of the kinds of spans, by their numbers.
pub(super) const KINDS: [&str; 6] = [
    "unspecified",
    "internal",
    "server",
    "client",
    "producer",
    "consumer",
];

/// The numbers and names of the kinds of metrics.
const METRICS: [(u32, &str); 5] = [
    (5, "gauge"),
    (7, "sum"),
    (9, "histogram"),
    (10, "exponentialHistogram"),
    (11, "summary"),
];

/// What a partial success says about the items of a request.
#[derive(Clone, Copy)]
pub(super) struct Signal {
    /// The name of the count in JSON.
    pub(super) count: &'static str,
    pub(super) reason: &'static str,
}

pub(super) const SPANS: Signal = Signal {
    count: "rejectedSpans",
    reason: "a span needs a trace id of 16 bytes, a span id of 8 bytes and a start time, none of them 0",
};
pub(super) const LOG_RECORDS: Signal = Signal {
    count: "rejectedLogRecords",
    reason: "Catena's collector keeps only the log records of recorded traces",
};
pub(super) const DATA_POINTS: Signal = Signal {
    count: "rejectedDataPoints",
    reason: "Catena's collector keeps no metrics; set OTEL_METRICS_EXPORTER=none, or send them elsewhere",
};

impl Signal {
    /// The response in protobuf, which has the same form for all signals.
    pub(super) fn answer(self, rejected: i64) -> Vec<u8> {
        let (mut partial, mut answer) = (Vec::new(), Vec::new());
        if rejected > 0 {
            prost::encoding::int64::encode(1, &rejected, &mut partial);
            prost::encoding::string::encode(2, &self.reason.to_owned(), &mut partial);
            prost::encoding::bytes::encode(1, &partial, &mut answer);
        }
        answer
    }
}

pub(super) fn spans(request: Node<'_>, export: &mut Export) {
    // The generated decoder is faster, but refuses the whole request for one odd value.
    if let Node::Bytes(bytes) = request
        && let Ok(request) = ExportTraceServiceRequest::decode(bytes)
    {
        return export.spans.resource_spans.extend(request.resource_spans);
    }

    for group in request.list(1, "resourceSpans") {
        let spans = group
            .list(2, "scopeSpans")
            .flat_map(|scope| scope.list(2, "spans"));
        export.add_spans(
            attributes(group.get(1, "resource"), 1),
            spans.map(span).collect(),
        );
    }
}

fn span(span: Node<'_>) -> Span {
    let event = |event: Node<'_>| Event {
        time_unix_nano: event.get(1, "timeUnixNano").nanos(1),
        name: event.get(2, "name").text(),
        attributes: attributes(event, 3),
        ..Event::default()
    };

    let link = |link: Node<'_>| Link {
        trace_id: link.get(1, "traceId").id(16),
        span_id: link.get(2, "spanId").id(8),
        attributes: attributes(link, 4),
        ..Link::default()
    };

    let status = span.get(15, "status");
    Span {
        trace_id: span.get(1, "traceId").id(16),
        span_id: span.get(2, "spanId").id(8),
        trace_state: span.get(3, "traceState").text(),
        parent_span_id: span.get(4, "parentSpanId").id(8),
        name: span.get(5, "name").text(),
        kind: span.get(6, "kind").one_of(&KINDS),
        start_time_unix_nano: span.get(7, "startTimeUnixNano").nanos(1),
        end_time_unix_nano: span.get(8, "endTimeUnixNano").nanos(1),
        attributes: attributes(span, 9),
        dropped_attributes_count: span.get(10, "droppedAttributesCount").nanos(1) as u32,
        events: span.list(11, "events").map(event).collect(),
        dropped_events_count: span.get(12, "droppedEventsCount").nanos(1) as u32,
        links: span.list(13, "links").map(link).collect(),
        dropped_links_count: span.get(14, "droppedLinksCount").nanos(1) as u32,
        status: Some(Status {
            message: status.get(2, "message").text(),
            code: status.get(3, "code").one_of(&["unset", "ok", "error"]),
        }),
        ..Span::default()
    }
}

pub(super) fn logs(request: Node<'_>, export: &mut Export) {
    for group in request.list(1, "resourceLogs") {
        let resource = attributes(group.get(1, "resource"), 1);
        let service = service_name(find(&resource, &["service.name"]));
        for record in group
            .list(2, "scopeLogs")
            .flat_map(|scope| scope.list(2, "logRecords"))
        {
            match log_record(record, &service) {
                Some(record) => export.logs.push(record),
                None => export.rejected += 1,
            }
        }
    }
}

/// `None` if the record belongs to no trace.
fn log_record(record: Node<'_>, service: &str) -> Option<LogRecord> {
    let trace = record.get(9, "traceId").id(16).try_into().ok();
    let trace = trace.filter(|id| *id != [0; 16])?;
    let span = record.get(10, "spanId").id(8).try_into();
    let time = |number, name| record.get(number, name).nanos(1);
    let event = || Some(Value::StringValue(record.get(12, "eventName").text()));
    Some(LogRecord {
        service: service.to_owned(),
        trace,
        span: span.map_or(0, i64::from_be_bytes),
        is_sampled: record.get(8, "flags").integer() & 1 == 1,
        time_ns: match time(1, "timeUnixNano") {
            0 => time(11, "observedTimeUnixNano"),
            time => time,
        },
        severity: match record.get(2, "severityNumber").integer() {
            0 => severity(&record.get(3, "severityText").text()),
            number => number,
        },
        body: AnyValue {
            value: value(record.get(5, "body"), 0).or_else(event),
        },
        attributes: attributes(record, 6),
    })
}

/// Only counts the data points.
pub(super) fn metrics(request: Node<'_>, export: &mut Export) {
    let scopes = request
        .list(1, "resourceMetrics")
        .flat_map(|it| it.list(2, "scopeMetrics"));
    for metric in scopes.flat_map(|scope| scope.list(2, "metrics")) {
        for (number, name) in METRICS {
            export.rejected += metric.get(number, name).list(1, "dataPoints").count() as i64;
        }
    }
}

fn attributes(owner: Node<'_>, number: u32) -> Vec<KeyValue> {
    let pairs = owner.list(number, "attributes");
    pairs.map(|it| key_value(it, 0)).collect()
}

fn key_value(node: Node<'_>, depth: usize) -> KeyValue {
    pair(
        node.get(1, "key").text(),
        value(node.get(2, "value"), depth),
    )
}

fn value(any: Node<'_>, depth: usize) -> Option<Value> {
    let kinds = [
        "stringValue",
        "boolValue",
        "intValue",
        "doubleValue",
        "arrayValue",
        "kvlistValue",
        "bytesValue",
    ];

    let mut fields = (1..)
        .zip(kinds)
        .map(|(number, name)| (number, any.get(number, name)));
    Some(match fields.find(|(_, node)| !node.is_missing())? {
        _ if depth == DEPTH_MAX => Value::StringValue("…".to_owned()),
        (2, Node::Number(number)) => Value::BoolValue(number != 0),
        (3, Node::Number(number)) => Value::IntValue(number.cast_signed()),
        (4, Node::Number(bits)) => Value::DoubleValue(f64::from_bits(bits)),
        (2, Node::Json(serde_json::Value::Bool(value))) => Value::BoolValue(*value),
        (3, node) => node
            .text()
            .parse()
            .map_or_else(|_| Value::StringValue(node.text()), Value::IntValue),
        (4, node) => node
            .text()
            .parse()
            .map_or_else(|_| Value::StringValue(node.text()), Value::DoubleValue),
        (5, list) => {
            let item = |it| AnyValue {
                value: value(it, depth + 1),
            };
            Value::ArrayValue(ArrayValue {
                values: list.list(1, "values").map(item).collect(),
            })
        }
        (6, map) => Value::KvlistValue(KeyValueList {
            values: map
                .list(1, "values")
                .map(|it| key_value(it, depth + 1))
                .collect(),
        }),
        (7, node) => node
            .bytes()
            .map_or_else(|| Value::StringValue(node.text()), Value::BytesValue),
        (_, node) => Value::StringValue(node.text()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The figures of a service count each span with the weight in this field.
    #[test]
    fn a_span_in_json_keeps_its_trace_state() {
        let given = serde_json::json!({"traceState": "catena=weight:10.00"});
        assert_eq!(span(Node::Json(&given)).trace_state, "catena=weight:10.00");
    }
}
