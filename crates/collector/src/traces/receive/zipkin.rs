//! The spans of Zipkin's reporters, in version 2, as JSON or protobuf.

use std::net::IpAddr;

use catena_telemetry::trace::otlp::{
    common::v1::any_value::Value,
    trace::v1::{Span, span::Event},
};

use super::{Export, add, failure, node::Node, otlp::KINDS, pair};
use crate::traces::attributes::find;

const MICROSECOND: u64 = 1000;

/// The id that a server's span gets if it shares the id of its caller's span, as B3 allows. The spans
/// and log lines of its process have the shared id, so the waterfall looks for this one first.
pub(in crate::traces) fn shared_id(id: i64) -> i64 {
    id ^ 0x5bd1_e995_9e37_79b9
}

pub(super) fn spans(request: Node<'_>, export: &mut Export) {
    let in_json = request.items().iter().map(Node::Json);
    for given in in_json.chain(request.list(1, "spans")) {
        let (local, mut resource) = (given.get(8, "localEndpoint"), Vec::new());
        add(
            &mut resource,
            "service.name",
            local.get(1, "serviceName").text(),
        );
        add(&mut resource, "service.instance.id", address(local));
        add(&mut resource, "telemetry.sdk.name", "zipkin".to_owned());
        export.add_spans(resource, vec![span(given)]);
    }
}

fn span(span: Node<'_>) -> Span {
    let (mut span_id, mut parent_span_id) =
        (span.get(3, "id").id(8), span.get(2, "parentId").id(8));
    if span.get(13, "shared").integer() != 0
        && let Ok(id) = (*span_id).try_into().map(i64::from_be_bytes)
    {
        parent_span_id = std::mem::replace(&mut span_id, shared_id(id).to_be_bytes().to_vec());
    }

    let tags = tags(span);
    // Any value of the tag `error` is a failure, even an empty one.
    let error = tags
        .iter()
        .find(|(key, _)| key == "error")
        .map(|(_, text)| text.clone());

    let mut attributes = Vec::from_iter(
        tags.into_iter()
            .map(|(key, text)| pair(key, Some(Value::StringValue(text)))),
    );
    let has_failed = error.as_ref().is_some_and(|text| text != "false")
        || find(&attributes, &["otel.status_code"]) == Some("ERROR");

    let remote = span.get(9, "remoteEndpoint");
    add(
        &mut attributes,
        "peer.service",
        remote.get(1, "serviceName").text(),
    );
    add(&mut attributes, "network.peer.address", address(remote));

    let event = |annotation: Node<'_>| Event {
        time_unix_nano: annotation.get(1, "timestamp").nanos(MICROSECOND),
        name: annotation.get(2, "value").text(),
        ..Event::default()
    };

    let events = Vec::from_iter(span.list(10, "annotations").map(event));
    let start = match span.get(6, "timestamp").nanos(MICROSECOND) {
        // Without any time, it is a part that has only tags.
        0 => events.first().map_or_else(
            || catena_util::since_1970().as_nanos() as u64,
            |it| it.time_unix_nano,
        ),
        start => start,
    };

    Span {
        trace_id: trace_id(span.get(1, "traceId")),
        span_id,
        parent_span_id,
        name: span.get(5, "name").text(),
        kind: kind(span.get(4, "kind")),
        start_time_unix_nano: start,
        end_time_unix_nano: match span.get(7, "duration").nanos(MICROSECOND) {
            0 => 0,
            duration => start.saturating_add(duration),
        },
        attributes,
        events,
        status: has_failed.then(|| failure(error.unwrap_or_default())),
        ..Span::default()
    }
}

fn address(endpoint: Node<'_>) -> String {
    let (ipv4, ipv6) = (ip(endpoint.get(2, "ipv4")), ip(endpoint.get(3, "ipv6")));
    match endpoint.get(4, "port").integer() {
        port @ 1.. if !ipv4.is_empty() => format!("{ipv4}:{port}"),
        port @ 1.. if !ipv6.is_empty() => format!("[{ipv6}]:{port}"),
        _ if ipv4.is_empty() => ipv6,
        _ => ipv4,
    }
}

fn tags(span: Node<'_>) -> Vec<(String, String)> {
    if let Node::Json(serde_json::Value::Object(tags)) = span.field("tags") {
        let present = tags.iter().filter(|(_, value)| !value.is_null());
        return present
            .map(|(key, value)| (key.clone(), Node::Json(value).text()))
            .collect();
    }
    let entries = span.list(11, "tags");
    entries
        .map(|entry| (entry.get(1, "key").text(), entry.get(2, "value").text()))
        .collect()
}

/// An id of 8 bytes is the lower half.
fn trace_id(id: Node<'_>) -> Vec<u8> {
    match id.id(16) {
        short if short.len() == 8 => [vec![0; 8], short].concat(),
        id => id,
    }
}

/// Zipkin numbers the kinds in another order than OpenTelemetry.
fn kind(kind: Node<'_>) -> i32 {
    let name = match kind {
        Node::Number(1) => "client",
        Node::Number(2) => "server",
        Node::Number(3) => "producer",
        Node::Number(4) => "consumer",
        Node::Number(_) => "unspecified",
        text => return text.one_of(&KINDS),
    };
    Node::Bytes(name.as_bytes()).one_of(&KINDS)
}

/// Protobuf has the bytes of an address, and JSON its text.
fn ip(address: Node<'_>) -> String {
    let Node::Bytes(bytes) = address else {
        return address.text();
    };
    let ipv4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let parsed = ipv4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    parsed
        .map(|address| address.to_string())
        .unwrap_or_default()
}
