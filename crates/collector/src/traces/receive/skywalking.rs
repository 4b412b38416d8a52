//! The messages of SkyWalking's agents.
//!
//! A segment has the spans of one thread, numbered from 0. Its first span refers to its parent by a
//! segment and a number. [`Sw8`] turns these into ids, as it does for the header in Catena's services.

use catena_telemetry::trace::{
    SpanKind, Sw8,
    otlp::{
        common::v1::{AnyValue, KeyValue, any_value::Value},
        trace::v1::{
            Span,
            span::{Event, Link},
        },
    },
};

use super::{Export, add, failure, node::Node, pair};
use crate::traces::{
    attributes::find,
    batch::service_name,
    logs::{LogRecord, severity},
};

const MILLISECOND: u64 = 1_000_000;

const TYPES: [&str; 3] = ["entry", "exit", "local"];
const ENTRY: i32 = 0;
const EXIT: i32 = 1;

const LAYERS: [&str; 6] = ["unknown", "database", "rpcframework", "http", "mq", "cache"];
const DATABASE: i32 = 1;
const QUEUE: i32 = 4;
const CACHE: i32 = 5;

/// What agents write in place of the id outside of a recorded trace.
const NO_TRACE: [&str; 3] = ["", "N/A", "Ignored_Trace"];

/// A `SegmentCollection`, or an array of segments.
pub(super) fn segments(request: Node<'_>, export: &mut Export) {
    let items = request.items().iter().map(Node::Json);
    items
        .chain(request.list(1, "segments"))
        .for_each(|it| segment(it, export));
}

pub(super) fn segment(segment: Node<'_>, export: &mut Export) {
    let mut resource = Vec::new();
    add(
        &mut resource,
        "service.name",
        segment.get(4, "service").text(),
    );
    add(
        &mut resource,
        "service.instance.id",
        segment.get(5, "serviceInstance").text(),
    );
    add(&mut resource, "telemetry.sdk.name", "skywalking".to_owned());

    let (trace, id) = (
        segment.get(1, "traceId").text(),
        segment.get(2, "traceSegmentId").text(),
    );
    if NO_TRACE.contains(&&*trace) || id.is_empty() {
        return;
    }

    let trace_id = Sw8::trace_id(&trace).to_be_bytes();
    let spans = segment.list(3, "spans").map(|it| Span {
        trace_id: trace_id.to_vec(),
        ..span(it, &id)
    });

    let mut spans = Vec::from_iter(spans);
    if let Some(last) = spans.last_mut()
        && segment.get(6, "isSizeLimited").integer() != 0
    {
        add(
            &mut last.attributes,
            "skywalking.spans_dropped",
            "true".to_owned(),
        );
    }
    export.add_spans(resource, spans);
}

fn span_id(segment: &str, number: Node<'_>) -> [u8; 8] {
    Sw8::span_id(segment, number.integer() as u32).to_be_bytes()
}

fn span(span: Node<'_>, segment: &str) -> Span {
    let link = |it: Node<'_>| Link {
        trace_id: Sw8::trace_id(&it.get(2, "traceId").text())
            .to_be_bytes()
            .to_vec(),
        span_id: span_id(
            &it.get(3, "parentTraceSegmentId").text(),
            it.get(4, "parentSpanId"),
        )
        .to_vec(),
        ..Link::default()
    };

    let (own, parent) = (span.get(1, "spanId"), span.get(2, "parentSpanId"));
    let mut links = span.list(5, "refs").map(link);
    let parent_span_id = match (0..own.integer()).contains(&parent.integer()) {
        true => span_id(segment, parent).to_vec(),
        false => links.next().map(|it| it.span_id).unwrap_or_default(),
    };

    let layer = span.get(9, "spanLayer").one_of(&LAYERS);
    let kind = match (span.get(8, "spanType").one_of(&TYPES), layer) {
        (ENTRY, QUEUE) => SpanKind::Consumer,
        (ENTRY, _) => SpanKind::Server,
        (EXIT, QUEUE) => SpanKind::Producer,
        (EXIT, _) => SpanKind::Client,
        _ => SpanKind::Internal,
    };

    let events = Vec::from_iter(span.list(13, "logs").map(event));
    let reason = events
        .iter()
        .find_map(|it| find(&it.attributes, &["error.kind"]));

    let has_failed = span.get(11, "isError").integer() != 0;
    Span {
        span_id: span_id(segment, own).to_vec(),
        parent_span_id,
        name: span.get(6, "operationName").text(),
        kind: kind.into(),
        start_time_unix_nano: span.get(3, "startTime").nanos(MILLISECOND),
        end_time_unix_nano: span.get(4, "endTime").nanos(MILLISECOND),
        attributes: attributes(span, layer),
        status: has_failed.then(|| failure(reason.unwrap_or_default().to_owned())),
        events,
        links: links.collect(),
        ..Span::default()
    }
}

/// The tags, and OpenTelemetry's names for those that the topology needs.
fn attributes(span: Node<'_>, layer: i32) -> Vec<KeyValue> {
    let mut attributes = pairs(span, 12, "tags");
    let tag = |keys| find(&attributes, keys).unwrap_or_default().to_owned();
    let added = match layer {
        DATABASE | CACHE => vec![
            (
                "db.system.name",
                tag(&["cache.type", "db.type"]).to_lowercase(),
            ),
            ("db.namespace", tag(&["db.instance"])),
        ],
        QUEUE => vec![("messaging.destination.name", tag(&["mq.topic", "mq.queue"]))],
        _ => Vec::new(),
    };

    add(
        &mut attributes,
        "server.address",
        span.get(7, "peer").text(),
    );
    for (key, text) in added {
        add(&mut attributes, key, text);
    }
    attributes
}

fn event(log: Node<'_>) -> Event {
    let attributes = pairs(log, 2, "data");
    let name = match find(&attributes, &["stack", "Traceback", "Stack"]) {
        Some(_) => "exception",
        None => find(&attributes, &["event"]).unwrap_or("log"),
    };
    Event {
        time_unix_nano: log.get(1, "time").nanos(MILLISECOND),
        name: name.to_owned(),
        attributes,
        ..Event::default()
    }
}

fn pairs(owner: Node<'_>, number: u32, name: &str) -> Vec<KeyValue> {
    let text = |it: Node<'_>| {
        pair(
            it.get(1, "key").text(),
            Some(Value::StringValue(it.get(2, "value").text())),
        )
    };
    owner.list(number, name).map(text).collect()
}

/// An array of `LogData`.
pub(super) fn logs(request: Node<'_>, export: &mut Export) {
    request
        .items()
        .iter()
        .for_each(|it| log(Node::Json(it), export));
}

pub(super) fn log(log: Node<'_>, export: &mut Export) {
    let service = log.get(2, "service").text();
    if !service.is_empty() {
        export.log_service = Some(service_name(Some(&service)));
    }

    let (context, body) = (log.get(6, "traceContext"), log.get(5, "body"));
    let trace = context.get(1, "traceId").text();
    if NO_TRACE.contains(&&*trace) {
        return;
    }

    let span = span_id(
        &context.get(2, "traceSegmentId").text(),
        context.get(3, "spanId"),
    );

    let texts = [(2, "text"), (3, "json"), (4, "yaml")]
        .map(|(number, name)| body.get(number, name).get(1, name).text());
    let attributes = pairs(log.get(7, "tags"), 1, "data");
    export.logs.push(LogRecord {
        service: service_name(export.log_service.as_deref()),
        trace: Sw8::trace_id(&trace).to_be_bytes(),
        span: i64::from_be_bytes(span),
        is_sampled: true,
        time_ns: log.get(1, "timestamp").nanos(MILLISECOND),
        severity: severity(find(&attributes, &["level", "LEVEL"]).unwrap_or_default()),
        body: AnyValue {
            value: Some(Value::StringValue(texts.concat())),
        },
        attributes,
    });
}
