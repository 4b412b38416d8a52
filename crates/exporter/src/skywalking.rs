//! Sends spans to SkyWalking, which draws its topology only from its own format.
//!
//! Each span becomes a segment with one span, whose id is that of the span. So a span can be sent
//! without waiting for the other spans of its request. A reference links it with its parent.

use std::sync::Arc;

use catena_registry::{
    Scheme,
    channel::{HttpClient, TlsOptions},
};
use catena_telemetry::trace::{
    FinishedSpan, SpanKind, Sw8,
    otlp::{
        common::v1::{KeyValue, any_value::Value as AnyValue},
        trace::v1::{Span, status::StatusCode},
    },
};
use catena_util::hex;
use http::Uri;
use serde_json::{Value, json};

use crate::{
    destination::{Destination, Rejected},
    server::{self, Failure, TIMEOUT},
    settings,
};

pub(crate) struct SkyWalking {
    url: Uri,
    client: HttpClient,
}

impl SkyWalking {
    pub(crate) fn new(base: &str) -> Result<Self, String> {
        let url = settings::url(&format!("{}/v3/segments", base.trim_end_matches('/')))?;
        let (name, changes, options) =
            server::at_url(&url, Scheme::Http, TlsOptions::default(), Some(TIMEOUT))?;
        let client = HttpClient::new(name, changes, None, options);
        Ok(Self { url, client })
    }
}

#[tonic::async_trait]
impl Destination for SkyWalking {
    async fn send(&self, spans: &[Arc<FinishedSpan>]) -> Result<Rejected, Failure> {
        let body = Value::from_iter(spans.iter().map(|span| segment(span))).to_string();
        let request = server::post(self.url.clone(), "application/json", body.into());
        server::accepted(server::exchange(&self.client, request, None).await?)?;
        Ok(Rejected::default())
    }
}

fn segment(FinishedSpan { origin, span }: &FinishedSpan) -> Value {
    let sw8 = find(span, "sw8").and_then(|header| Sw8::parse(&header));
    let trace = sw8
        .as_ref()
        .map_or_else(|| hex(&span.trace_id), |sw8| sw8.trace.clone());

    let (kind, layer) = match span.kind() {
        SpanKind::Server => ("Entry", protocol(span)),
        // With the layer `MQ`, the edge would come from the queue, and not from the publisher.
        SpanKind::Consumer => ("Entry", "Unknown"),
        SpanKind::Client => ("Exit", protocol(span)),
        SpanKind::Producer => ("Exit", "MQ"),
        SpanKind::Internal | SpanKind::Unspecified => ("Local", "Unknown"),
    };

    // SkyWalking takes this address as another name of the service, which the queue is not.
    let address = |sw8: &Sw8| match span.kind() {
        SpanKind::Consumer => origin.service().to_owned(),
        _ => sw8.address.clone(),
    };

    let reference = match sw8 {
        Some(sw8) if kind == "Entry" => Some(json!({
            "refType": "CrossProcess", "traceId": trace, "parentTraceSegmentId": sw8.segment, "parentSpanId": sw8.span,
            "parentService": sw8.service, "parentServiceInstance": sw8.instance, "parentEndpoint": sw8.endpoint,
            "networkAddressUsedAtPeer": address(&sw8),
        })),
        // Without the name of the caller, SkyWalking shows the request as one of a user.
        _ if kind == "Entry" || span.parent_span_id.is_empty() => None,
        _ => Some(json!({
            "refType": "CrossThread", "traceId": trace, "parentTraceSegmentId": hex(&span.parent_span_id), "parentSpanId": 0,
            "parentService": origin.service(), "parentServiceInstance": origin.instance(),
        })),
    };

    let logs = span.events.iter().map(|event| {
        let mut data = vec![json!({"key": "event", "value": event.name})];
        data.extend(tags(&event.attributes));
        json!({"time": event.time_unix_nano / 1_000_000, "data": data})
    });

    json!({
        "traceId": trace, "traceSegmentId": hex(&span.span_id), "service": origin.service(), "serviceInstance": origin.instance(),
        "spans": [{
            "spanId": 0, "parentSpanId": -1, "operationName": span.name, "spanType": kind, "spanLayer": layer,
            "startTime": span.start_time_unix_nano / 1_000_000, "endTime": span.end_time_unix_nano / 1_000_000,
            "peer": find(span, "peer.service").unwrap_or_default(),
            "isError": span.status.as_ref().is_some_and(|status| status.code() == StatusCode::Error),
            "refs": Vec::from_iter(reference), "tags": Vec::from_iter(tags(&span.attributes)), "logs": Vec::from_iter(logs),
        }],
    })
}

/// SkyWalking's layer of a request or a call.
fn protocol(span: &Span) -> &'static str {
    match (
        find(span, "db.query.text"),
        find(span, "db.system.name"),
        find(span, "rpc.system"),
    ) {
        (Some(_), ..) => "Database",
        (None, Some(_), _) => "Cache",
        (None, None, Some(_)) => "RPCFramework",
        (None, None, None) => "Http",
    }
}

fn find(span: &Span, key: &str) -> Option<String> {
    span.attributes.iter().find(|it| it.key == key).map(text)
}

fn tags(attributes: &[KeyValue]) -> impl Iterator<Item = Value> {
    let attributes = attributes.iter().filter(|it| it.key != "sw8");
    attributes.map(|it| json!({"key": it.key, "value": text(it)}))
}

fn text(attribute: &KeyValue) -> String {
    match attribute.value.as_ref().and_then(|it| it.value.as_ref()) {
        Some(AnyValue::StringValue(text)) => text.clone(),
        Some(AnyValue::IntValue(number)) => number.to_string(),
        Some(AnyValue::DoubleValue(number)) => number.to_string(),
        Some(AnyValue::BoolValue(value)) => value.to_string(),
        Some(_) | None => String::new(),
    }
}
