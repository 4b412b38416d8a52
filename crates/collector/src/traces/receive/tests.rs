//! The requests of agents, with a real file.

use std::{collections::HashMap, time::Duration};

use axum::body::Body;
use catena_data::now_ms;
use catena_telemetry::trace::{Recorder, Sampling, SpanContext, SpanKind, Sw8};
use futures_util::{StreamExt, stream};
use prost::encoding::{bytes, int64};
use serde_json::{Value, json};

use crate::traces::{
    Search, Trace,
    tests::{Collector, attributes, group, span},
};

impl Collector {
    async fn post_json(&self, path: &str, body: impl ToString) -> Value {
        let (status, answer) = self
            .post(path, "application/json", body.to_string().into())
            .await;
        assert!(status < 300, "{answer:?}");
        serde_json::from_slice(&answer).unwrap_or_default()
    }

    async fn trace(&self, id: u128) -> Trace {
        self.store.trace(id.to_be_bytes()).await.unwrap()
    }

    /// The depth, the service and the name of each span, and the messages of its log lines.
    async fn outline(&self, id: u128) -> Vec<String> {
        let rows = self.trace(id).await.rows.into_iter();
        let outline = rows.map(|row| {
            let lines = row
                .logs
                .iter()
                .map(|it| format!(" [{} {}]", it.level, it.message));
            format!(
                "{} {} {}{}",
                row.depth,
                row.service,
                row.name,
                String::from_iter(lines)
            )
        });
        outline.collect()
    }
}

/// A message of protobuf with these texts or messages, and these numbers.
fn message(parts: &[(u32, &[u8])], numbers: &[(u32, i64)]) -> Vec<u8> {
    let mut message = Vec::new();
    for (field, part) in parts {
        bytes::encode(*field, &part.to_vec(), &mut message);
    }
    for (field, number) in numbers {
        int64::encode(*field, number, &mut message);
    }
    message
}

fn frame(message: &[u8]) -> Vec<u8> {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat()
}

fn log_records(records: &[Value]) -> Value {
    let resource = json!({"attributes": attributes(&[("service.name", "a")])});
    json!({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]})
}

fn record(trace: u64, span: u64, flags: u8, text: &str) -> Value {
    json!({
        "traceId": format!("{trace:032x}"), "spanId": format!("{span:016x}"), "flags": flags, "severityNumber": 17,
        "timeUnixNano": "1000500000", "body": {"stringValue": text},
    })
}

/// Catena calls a service with SkyWalking's agent and one with Zipkin's reporter. The first calls Catena.
#[tokio::test]
async fn the_spans_of_all_agents_form_one_trace() {
    let (collector, recorder) = (Collector::new().await, Recorder::new(Sampling::default()));
    recorder.start_spans();
    recorder.start_collecting();
    let caller = SpanContext::from_b3(&format!("{:032x}-{:016x}", 1, 1));
    let call = recorder.tracer("gateway").accept(caller, SpanKind::Client);
    let headers = HashMap::<_, _>::from_iter(call.call_headers("java"));
    let sent = Sw8::parse(&headers["sw8"]).unwrap();
    assert!(
        ![&sent.instance, &sent.endpoint]
            .iter()
            .any(|it| it.is_empty())
    );
    assert_eq!(
        headers["b3"],
        format!("{}-{}-1", headers["x-b3-traceid"], headers["x-b3-spanid"])
    );

    let entry = json!({
        "spanId": 0, "parentSpanId": -1, "operationName": "GET:/a", "startTime": 1000, "endTime": 1009, "spanType": "Entry", "isError": true,
        "refs": [{"traceId": sent.trace, "parentTraceSegmentId": sent.segment, "parentSpanId": sent.span}],
        "logs": [{"time": 1001, "data": [{"key": "error.kind", "value": "IOException"}, {"key": "stack", "value": "at a"}]}],
    });
    let exit = json!({"spanId": 1, "operationName": "/b", "startTime": 1001, "endTime": 1002, "spanType": "Exit"});
    let segment = json!({"traceId": sent.trace, "traceSegmentId": "x.1.2", "service": "java", "spans": [exit, entry]});
    collector.post_json("/v3/segment", segment).await;
    let context = json!({"traceId": sent.trace, "traceSegmentId": "x.1.2", "spanId": 1});
    let tags = json!({"data": [{"key": "level", "value": "WARNING"}]});
    let line = json!([{"service": "java", "traceContext": context, "body": {"text": {"text": "slow"}}, "tags": tags}]);
    collector.post_json("/v3/logs", line).await;

    let zipkin = |name: &str, id: &str, parent: &str, is_shared: bool| {
        json!({
            "traceId": &headers["x-b3-traceid"][16..], "id": id, "parentId": parent, "shared": is_shared, "name": name,
            "timestamp": 1_003_000, "duration": 10, "localEndpoint": {"serviceName": "go"}, "tags": {"error": ""},
        })
    };
    let id = &headers["x-b3-spanid"];
    collector
        .post_json("/api/v2/spans", json!([zipkin("query", "7", id, false)]))
        .await;
    collector
        .post_json("/api/v2/spans", json!([zipkin("get /c", id, "", true)]))
        .await;

    let back = Sw8 {
        segment: "x.1.2".to_owned(),
        span: 1,
        ..sent
    };
    let back = SpanContext::with_sw8(None, Some(&back.header())).unwrap();
    let (mut first, mut last) = (
        span([1, 9, 0, 3], "GET", &[]),
        span([1, 1, back.span, 2], "GET /b", &[]),
    );
    first["spanId"] = format!("{:016x}", call.context().span).into();
    last["startTimeUnixNano"] = "1001000000".into();
    collector.send(&[group("gateway", &[first, last])]).await;
    let expected = [
        "0 gateway GET",
        "1 java GET:/a",
        "2 java /b [warn slow]",
        "3 gateway GET /b",
        "1 go get /c",
        "2 go query",
    ];
    assert_eq!(collector.outline(1).await, expected);
    let rows = collector.trace(1).await.rows;
    assert_eq!(
        (rows[1].error.as_deref(), &*rows[1].events),
        (Some("IOException"), "exception")
    );
    assert_eq!(rows[4].error.as_deref(), Some(""));
}

#[tokio::test]
async fn an_endless_stream_is_stored_and_ends_at_shutdown() {
    let collector = Collector::new().await;
    let segment = |trace: &[u8]| {
        let span = message(&[(6, b"caf\xe9")], &[(2, -1), (3, 1000), (4, 1001)]);
        frame(&message(
            &[(1, trace), (2, b"s"), (3, &span), (4, b"go")],
            &[],
        ))
    };
    let bytes = [segment(b"a.1.1"), segment(b"a.1.2")].concat();
    let parts = Vec::from_iter(bytes.chunks(7).map(|it| Ok::<_, String>(it.to_vec())));
    let body = Body::from_stream(stream::iter(parts).chain(stream::pending()));

    let close = async {
        while collector.find(Search::default()).await.len() < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        collector.closing.cancel();
    };
    let path = "/skywalking.v3.TraceSegmentReportService/collect";
    tokio::join!(collector.post(path, "application/grpc", body), close);

    let id = u128::from_be_bytes(crate::traces::ids::trace("a.1.2").unwrap());
    assert_eq!(collector.outline(id).await, ["0 go caf\u{fffd}"]);

    let alive = collector.post(
        "/skywalking.v3.ManagementService/keepAlive",
        "application/grpc",
        frame(b"").into(),
    );
    assert_eq!(alive.await, (200, frame(b"").into()));
}

#[tokio::test]
async fn only_the_log_records_of_recorded_traces_are_kept() {
    let collector = Collector::new().await;
    let early = [
        record(1, 1, 1, "again"),
        record(1, 1, 1, "again"),
        record(1, 5, 1, "lost span"),
    ];
    for _repeated in 0..2 {
        assert_eq!(
            collector.post_json("/v1/logs", log_records(&early)).await,
            json!({})
        );
    }

    collector
        .send(&[group("a", &[span([1, 1, 0, 2], "GET", &[])])])
        .await;

    let late = [
        record(1, 1, 0, "password=hush"),
        record(2, 1, 0, "not sampled"),
        record(0, 0, 1, "no trace"),
    ];
    let answer = collector.post_json("/v1/logs", log_records(&late)).await;
    assert_eq!(answer["partialSuccess"]["rejectedLogRecords"], "2");
    assert_eq!(
        collector.outline(1).await,
        ["0 a GET [error again] [error again] [error password=(hidden)]"]
    );

    let lost = &collector.trace(1).await.logs[0];
    assert_eq!((&*lost.message, lost.offset_us), ("lost span", 500));
}

#[tokio::test]
async fn metrics_get_a_partial_success_with_the_reason() {
    let collector = Collector::new().await;
    let metrics = json!([{"sum": {"dataPoints": [{}, {}]}}, {"histogram": {"dataPoints": [{}]}}]);
    let request = json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]});
    let answer = collector.post_json("/v1/metrics", request).await;
    assert_eq!(answer["partialSuccess"]["rejectedDataPoints"], "3");

    let reason = answer["partialSuccess"]["errorMessage"].as_str().unwrap();
    let request = [1, 5, 2, 2, 1]
        .iter()
        .fold(Vec::new(), |inner, field| message(&[(*field, &inner)], &[]));

    let path = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
    let (_, answer) = collector
        .post(path, "application/grpc", frame(&request).into())
        .await;
    assert!(
        answer[7..].starts_with(&[8, 1]) && answer.ends_with(reason.as_bytes()),
        "{answer:?}"
    );
}

#[tokio::test]
async fn log_lines_share_the_limits_of_the_file() {
    let collector = Collector::new().await;
    let send_span = async |trace: u64| {
        collector
            .send(&[group("a", &[span([trace, 1, 0, 2], "GET", &[])])])
            .await
    };

    let lines = |trace: u128, time_ns: u64| {
        let text = || super::Value::StringValue("é".repeat(2000));
        let record = |_| super::LogRecord {
            service: "a".to_owned(),
            trace: trace.to_be_bytes(),
            span: 1,
            is_sampled: true,
            time_ns,
            severity: 9,
            body: super::AnyValue {
                value: Some(text()),
            },
            attributes: vec![super::pair("a".to_owned(), Some(text()))],
        };
        crate::traces::logs::rows((0..500).map(record).collect(), now_ms())
    };

    send_span(1).await;
    for time_ns in 0..9 {
        collector.store.add_logs(lines(2, time_ns)).await.unwrap();
        assert!(collector.bytes() <= 32 << 20);
    }
    assert!(collector.find(Search::default()).await.is_empty());
    send_span(2).await;

    let trace = collector.trace(2).await;
    assert_eq!(trace.rows[0].logs.len(), 1000);
    assert!(
        (1..1500).contains(&trace.logs_omitted),
        "{}",
        trace.logs_omitted
    );

    collector.store.expire(now_ms() + 61_000).await.unwrap();
    assert_eq!(
        collector.store.logs(2_u128.to_be_bytes()).await.unwrap(),
        (Vec::new(), 0)
    );
}

#[tokio::test]
async fn invalid_json_is_refused_with_its_position() {
    let collector = Collector::new().await;
    for value in ["NaN", "1e999", r#""\ud83d""#, &"[".repeat(200)] {
        let body = format!(r#"{{"resourceSpans": {value}}}"#);
        let (status, answer) = collector
            .post("/v1/traces", "application/json", body.into())
            .await;
        let message = String::from_utf8_lossy(&answer);
        assert_eq!(status, 400, "{value}");
        assert!(
            message.contains("is not JSON") && message.contains("line 1"),
            "{value}: {message}"
        );
    }
}

#[tokio::test]
async fn an_odd_value_loses_no_other_span() {
    let collector = Collector::new().await;
    let deep = r#"{"arrayValue":{"values":["#.repeat(30) + &"]}}".repeat(30);
    let huge = Value::from(2_f64.powi(64)).to_string();
    for (trace, (value, expected)) in (1_u64..).zip([
        (r#"{"intValue":18446744073709552000}"#, &*huge),
        (r#"{"intValue":1.5}"#, "1.5"),
        (r#"{"doubleValue":"-Infinity"}"#, "-inf"),
        (r#"{"bytesValue":"?"}"#, "?"),
        (r#"{"stringValue":7,"unknown":{}}"#, "7"),
        ("[]", ""),
        (&*deep, "[[[[[[[[[[[[[[[[\"…\"]]]]]]]]]]]]]]]]"),
    ]) {
        let mut odd = span([trace, 2, 0, 2], "odd", &[]);
        odd["attributes"] = json!([{"key": "k", "value": "VALUE"}]);
        (odd["kind"], odd["events"], odd["parentSpanId"]) =
            ("SPAN_KIND_SERVER".into(), 3.into(), "?".into());

        let spans = [
            span([trace, 1, 0, 2], "good", &[]),
            odd,
            json!({"traceId": "?", "startTimeUnixNano": -1}),
        ];

        let request = json!({"resourceSpans": [group("a", &spans)]}).to_string();
        let answer = collector
            .post_json("/v1/traces", request.replace("\"VALUE\"", value))
            .await;
        assert_eq!(answer["partialSuccess"]["rejectedSpans"], "1");
        assert_eq!(
            collector.outline(trace.into()).await,
            ["0 a good", "0 a odd"]
        );

        let odd = collector
            .store
            .span(u128::from(trace).to_be_bytes(), 2)
            .await
            .unwrap();
        assert_eq!(
            (&*odd.attributes["k"], odd.kind.as_str()),
            (expected, "server")
        );
    }
}

#[tokio::test]
async fn the_parts_of_a_span_are_merged() {
    let collector = Collector::new().await;
    let parts = [
        json!({"name": "get", "timestamp": 1_000_000, "tags": {"a": "1"}}),
        json!({"name": "get", "timestamp": 1_000_000, "duration": 5000, "tags": {"b": "2"}}),
        json!({"tags": {"error": "boom"}}),
    ];
    for mut part in [&parts[..], &parts].concat() {
        (part["traceId"], part["id"]) =
            (format!("{:032x}", 1).into(), format!("{:016x}", 2).into());
        collector.post_json("/api/v2/spans", json!([part])).await;
    }

    let found = &collector.store.search(&Search::default(), 0).await.unwrap()[0];
    assert_eq!(
        (&*found.name, found.spans, found.errors, found.duration_us),
        ("get", 1, 1, 5000)
    );

    let span = collector.store.span(1_u128.to_be_bytes(), 2).await.unwrap();
    assert_eq!(Vec::from_iter(span.attributes.keys()), ["a", "b", "error"]);
}

#[tokio::test]
async fn a_wrong_clock_hides_no_trace() {
    const WRONG_MS: i64 = 1_200_000;

    let (collector, now) = (Collector::new().await, now_ms());
    let clocks = [
        (0, -WRONG_MS),
        (0, WRONG_MS),
        (0, -300),
        (0, 3000),
        (-WRONG_MS, 0),
        (WRONG_MS, 0),
        (WRONG_MS, WRONG_MS),
        (-WRONG_MS, -WRONG_MS),
    ];

    for (trace, (front, back)) in (1_u64..).zip(clocks) {
        for (service, ids, start_ms) in [
            ("back", [trace, 90, 100, 2], back + 5),
            ("front", [trace, 100, 0, 3], front),
        ] {
            let (mut span, start) = (span(ids, service, &[]), (now + start_ms) * 1_000_000);
            span["startTimeUnixNano"] = start.into();
            span["endTimeUnixNano"] = (start + ids[1].cast_signed() * 1_000_000).into();
            collector.send(&[group(service, &[span])]).await;
        }

        let rows = collector.trace(trace.into()).await.rows;
        assert_eq!((rows[0].offset_us, rows[1].offset_us), (0, 5000));
        if front != back {
            assert_eq!(
                (rows[0].clock_us, rows[1].clock_us),
                (-front * 1000, -back * 1000)
            );
        }
    }

    let recent = Search {
        period: Some(Duration::from_secs(600)),
        ..Search::default()
    };
    let found = collector.store.search(&recent, now_ms()).await.unwrap();
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| it.duration_us)),
        [100_000; 8]
    );
    assert!(
        found[..7]
            .iter()
            .all(|it| (now..=now_ms()).contains(&(it.start_us / 1000))),
        "{found:?}"
    );
}

#[tokio::test]
async fn a_large_span_keeps_what_people_search_for_and_says_what_was_cut() {
    let (collector, long) = (Collector::new().await, "x".repeat(5000));
    let keys = Vec::from_iter((0..200).map(|key| key.to_string()));
    let mut pairs = Vec::from_iter(keys.iter().map(|key| (&**key, &*long)));
    pairs.extend([("order.id", "42"), ("url.full", &*long)]);

    let mut large = span([1, 1, 0, 2], "GET", &pairs);
    let event =
        |name: &str, text: &str| json!({"name": name, "attributes": attributes(&[("text", text)])});
    let stack = "\tat a.B.c(B.java:1)\n".repeat(300) + "Caused by: disk full";
    large["events"] = [
        vec![event("step", &long); 20],
        vec![event("exception", &stack)],
    ]
    .concat()
    .into();
    large["droppedLinksCount"] = 3.into();
    collector.send(&[group("a", &[large])]).await;

    let span = collector.store.span(1_u128.to_be_bytes(), 1).await.unwrap();
    let count = |what: &str| {
        span.attributes[&format!("otel.dropped_{what}_count")]
            .parse::<usize>()
            .unwrap()
    };
    assert_eq!(span.attributes["order.id"], "42");
    assert!(span.attributes["url.full"].contains("bytes cut"));

    // Four attributes say what was cut.
    assert_eq!(
        (
            span.attributes.len() - 4 + count("attributes"),
            span.events.len() + count("events"),
            count("links")
        ),
        (202, 21, 3)
    );
    assert!(span.events.last().unwrap().attributes["text"].ends_with("disk full"));
}

#[tokio::test]
async fn a_log_record_without_a_service_has_that_of_the_record_before() {
    let collector = Collector::new().await;
    let segment = json!({"traceId": "a.1.1", "traceSegmentId": "s", "service": "shop", "spans": [{"startTime": 1000, "endTime": 1001}]});
    collector.post_json("/v3/segment", segment).await;

    let record = |service: &[u8], trace: &[u8], text: &[u8]| {
        let body = message(&[(2, &message(&[(1, text)], &[]))], &[]);
        let context = message(&[(1, trace), (2, b"s")], &[]);
        frame(&message(&[(2, service), (5, &body), (6, &context)], &[]))
    };

    // The first record is not kept, and is large enough to end its group.
    let records = [
        record(b"shop", b"N/A", &vec![b'x'; 1 << 20]),
        record(b"", b"a.1.1", b"1"),
        record(b"stock", b"a.1.1", b"2"),
        record(b"", b"a.1.1", b"3"),
    ];
    let body = Body::from_stream(stream::iter(records.map(Ok::<_, String>)));
    let path = "/skywalking.v3.LogReportService/collect";
    collector.post(path, "application/grpc", body).await;

    let trace = collector
        .trace(u128::from_be_bytes(
            crate::traces::ids::trace("a.1.1").unwrap(),
        ))
        .await;

    let mut lines = Vec::from_iter(
        trace.rows[0]
            .logs
            .iter()
            .map(|it| format!("{} {}", it.message, it.service)),
    );
    lines.sort();
    assert_eq!(lines, ["1 shop", "2 stock", "3 stock"]);
}

#[tokio::test]
async fn zipkin_spans_can_be_protobuf() {
    let collector = Collector::new().await;
    let endpoint = message(&[(1, b"mailer"), (2, &[10, 0, 0, 7])], &[(4, 80)]);
    let tag = message(&[(1, b"error"), (2, b"no route")], &[]);
    let id = 7_u64.to_be_bytes();
    let mut span = message(
        &[(1, &id), (3, &id), (5, b"send"), (8, &endpoint), (11, &tag)],
        &[(4, 1), (7, 100)],
    );
    prost::encoding::fixed64::encode(6, &1_000_000, &mut span);

    let list = message(&[(1, &span)], &[]);
    let response = collector.post("/api/v2/spans", "application/x-protobuf", list.into());
    assert_eq!(response.await.0, 202);

    let row = &collector.trace(7).await.rows[0];
    assert_eq!(
        (
            &*row.service,
            &*row.name,
            row.kind.as_str(),
            row.duration_us
        ),
        ("mailer", "send", "client", 100)
    );
    assert_eq!(row.error.as_deref(), Some("no route"));
}
