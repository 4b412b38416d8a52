//! Requests to the routes, with a real file.

use std::{io::Write, sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, to_bytes},
};
use bytes::Bytes;
use catena_data::{Database, now_ms};
use catena_exporter::Kind;
use flate2::{Compression, write::GzEncoder};
use http::Request;
use prost::Message;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use tonic::codegen::Service;

use super::{
    Search, Status, TABLES, batch::Batch, figures::Calls, ingest::Ingest, receive, store::Store,
};
use crate::history::History;

const HTTP_PATH: &str = "/v1/traces";
const GRPC_PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

pub(super) struct Collector {
    pub(super) store: Arc<Store>,
    routes: Router,
    pub(super) closing: CancellationToken,
    dir: Arc<TempDir>,
}

impl Collector {
    pub(super) async fn new() -> Self {
        Self::open(Arc::new(tempfile::tempdir().unwrap()), 32).await
    }

    async fn open(dir: Arc<TempDir>, mib: i64) -> Self {
        let file = dir.path().join("traces.db");
        let database = Database::connect(&format!("sqlite:{}", file.display()), &TABLES).await;
        let store = Arc::new(Store::new(
            database.unwrap().patient(),
            file,
            mib << 20,
            Duration::from_secs(60),
        ));
        let ingest = Ingest::new(store.clone(), History::new(Duration::from_secs(10)));

        let closing = CancellationToken::new();
        let routes = receive::http_routes(&ingest).merge(receive::grpc_routes(&ingest, &closing));
        Self {
            store,
            routes,
            closing,
            dir,
        }
    }

    pub(super) async fn post(&self, path: &str, kind: &str, body: Body) -> (u16, Bytes) {
        let request = Request::post(path).header("content-type", kind).body(body);
        let response = self.routes.clone().call(request.unwrap()).await.unwrap();
        (
            response.status().as_u16(),
            to_bytes(response.into_body(), 1 << 20).await.unwrap(),
        )
    }

    pub(super) async fn send(&self, groups: &[Value]) -> (u16, Value) {
        let body = json!({"resourceSpans": groups}).to_string();
        let (status, body) = self.post(HTTP_PATH, "application/json", body.into()).await;
        (status, serde_json::from_slice(&body).unwrap())
    }

    async fn add(&self, groups: &[Value]) {
        for chunk in batch(groups).chunks {
            self.store.add(chunk, now_ms()).await.unwrap();
        }
    }

    pub(super) async fn find(&self, search: Search) -> Vec<u128> {
        let found = self.store.search(&search, 10_000).await.unwrap();
        found
            .iter()
            .map(|it| u128::from_str_radix(&it.id, 16).unwrap())
            .collect()
    }

    pub(super) fn bytes(&self) -> u64 {
        let files = std::fs::read_dir(self.dir.path()).unwrap();
        files
            .map(|file| file.unwrap().metadata().unwrap().len())
            .sum()
    }
}

fn request(groups: &[Value]) -> impl Message + use<> {
    serde_json::from_str::<OtlpRequest>(&json!({"resourceSpans": groups}).to_string()).unwrap()
}

type OtlpRequest = catena_telemetry::trace::otlp::collector::trace::v1::ExportTraceServiceRequest;

fn batch(groups: &[Value]) -> Batch {
    Batch::new(
        &Message::decode(&*request(groups).encode_to_vec()).unwrap(),
        now_ms(),
    )
}

pub(super) fn attributes(pairs: &[(&str, &str)]) -> Value {
    pairs
        .iter()
        .map(|(key, text)| json!({"key": key, "value": {"stringValue": text}}))
        .collect()
}

/// Services whose names begin with `catena` send reports.
pub(super) fn group(service: &str, spans: &[Value]) -> Value {
    let reports = if service.starts_with("catena") {
        "catena.reports"
    } else {
        "zone"
    };
    let resource = attributes(&[("service.name", service), (reports, "a")]);
    json!({"resource": {"attributes": resource}, "scopeSpans": [{"spans": spans}]})
}

/// The trace N begins at second N, and the span N lasts N milliseconds.
pub(super) fn span(
    [trace, id, parent, kind]: [u64; 4],
    name: &str,
    pairs: &[(&str, &str)],
) -> Value {
    let start = trace * 1_000_000_000;
    json!({
        "traceId": format!("{trace:032x}"), "spanId": format!("{id:016x}"), "parentSpanId": format!("{parent:016x}"), "name": name,
        "kind": kind, "startTimeUnixNano": start.to_string(), "endTimeUnixNano": start + id * 1_000_000, "attributes": attributes(pairs),
    })
}

#[tokio::test]
async fn each_condition_selects_its_traces() {
    let collector = Collector::new().await;
    let mut failed = span([2, 5, 90, 3], "SELECT", &[("k", "12")]);
    failed["status"] = json!({"code": 2, "message": "DB_BUSY"});
    failed["name"] = "Заказ [1]".into();
    failed["events"] =
        json!([{"name": "exception", "attributes": attributes(&[("type", "Boom")])}]);

    let shop = [
        span(
            [1, 10, 0, 2],
            "GET /tea",
            &[("k", "1"), ("h", r#"["x","y"]"#), ("i", r#""z""#)],
        ),
        span([2, 90, 0, 2], "POST /tea", &[("j", "é")]),
    ];

    let other = [failed, span([3, 50, 0, 2], "GET /", &[])];
    collector
        .add(&[group("catena-shop", &shop), group("b", &other)])
        .await;

    let millis = |millis: u32| json!({"secs": millis / 1000, "nanos": millis % 1000 * 1_000_000});
    for (search, expected) in [
        (json!({}), &[3, 2, 1][..]),
        (json!({"limit": 2}), &[3, 2]),
        (json!({"period": millis(8000)}), &[3, 2]),
        (json!({"since_ms": 2000, "until_ms": 3000}), &[2]),
        (json!({"sort": "oldest"}), &[1, 2, 3]),
        (json!({"sort": "slowest"}), &[2, 3, 1]),
        (json!({"sort": "fastest", "name": "GET"}), &[1, 3]),
        (json!({"name": "\"get /\""}), &[3]),
        (json!({"service": "catena-shop"}), &[2, 1]),
        (json!({"name": "get /T"}), &[1]),
        (json!({"status": Status::Ok}), &[3, 1]),
        (json!({"status": Status::Error}), &[2]),
        (
            json!({"status": Status::Error, "service": "catena-shop"}),
            &[],
        ),
        (json!({"min_duration": millis(50)}), &[3, 2]),
        (json!({"max_duration": millis(10)}), &[1]),
        (json!({"max_duration": millis(10), "service": "b"}), &[2]),
        (json!({"attributes": [["k", "1"]]}), &[1]),
        (json!({"attributes": [["k", "12"], ["j", "é"]]}), &[2]),
        (json!({"attributes": [["zone", "a"]]}), &[3, 2]),
        (json!({"attributes": [["h", "y"]]}), &[1]),
        (json!({"attributes": [["h", "z"]]}), &[]),
        (json!({"attributes": [["type", "Boom"]]}), &[2]),
        (json!({"name": "зАКАЗ [1]"}), &[2]),
    ] {
        let found = collector
            .find(serde_json::from_value(search.clone()).unwrap())
            .await;
        assert_eq!(found, expected, "{search}");
    }

    let found = &collector.store.search(&Search::default(), 0).await.unwrap()[1];
    assert_eq!(
        (&*found.name, found.spans, found.errors, found.duration_us),
        ("POST /tea", 2, 1, 90_000)
    );

    let search = serde_json::from_value(json!({"service": "shop"})).unwrap();
    let error = collector.store.search(&search, 0).await.unwrap_err();
    assert!(
        error.message().ends_with("did you mean catena-shop?"),
        "{error}"
    );
}

#[tokio::test]
async fn pages_have_each_trace_once_in_every_order() {
    let collector = Collector::new().await;

    // Many traces have the same start or duration. Those of the new version are the shortest.
    let spans = |traces: std::ops::Range<u64>, millis: u64| {
        Vec::from_iter(traces.map(|trace| {
            let mut span = span([trace % 3 + 1, millis + trace % 2, 0, 2], "GET /", &[]);
            span["traceId"] = format!("{trace:032x}").into();
            span
        }))
    };
    let mut new = group("a", &spans(1..8, 1));
    new["resource"]["attributes"] = attributes(&[("service.name", "a"), ("service.version", "2")]);
    collector.add(&[new, group("a", &spans(8..2100, 5))]).await;

    let search = |sort: &str, after: String| {
        let search = json!({"version": "2", "sort": sort, "after": after, "limit": 2});
        serde_json::from_value::<Search>(search).unwrap()
    };
    for (sort, expected) in [
        ("newest", [5, 2, 7, 4, 1, 6, 3]),
        ("oldest", [3, 6, 1, 4, 7, 2, 5]),
        ("slowest", [7, 5, 3, 1, 6, 4, 2]),
        ("fastest", [2, 4, 6, 1, 3, 5, 7]),
    ] {
        let mut found = Vec::new();
        for _page in 0..5 {
            let after = found.last().map(|id| format!("{id:032x}"));
            found.extend(
                collector
                    .find(search(sort, after.unwrap_or_default()))
                    .await,
            );
        }
        assert_eq!(found, expected, "{sort}");
    }

    for (search, problem) in [
        (json!({"after": "f".repeat(32)}), "no longer has the trace"),
        (json!({"version": "3"}), "service.version=3"),
        (
            json!({"since_ms": 2, "until_ms": 1}),
            "ends before it begins",
        ),
    ] {
        let search = serde_json::from_value(search).unwrap();
        let error = collector.store.search(&search, 0).await.unwrap_err();
        assert!(error.message().contains(problem), "{error}");
    }
}

#[tokio::test]
async fn valid_spans_are_kept_once_and_without_secrets() {
    let collector = Collector::new().await;
    let secrets = [
        ("http.request.header.Authorization", "hush"),
        ("url.full", "https://ann:hush@a/b?access_token=hush"),
        ("process.command_line", "run --password hush"),
        ("note", "Bearer hush"),
        ("http.url", "https://a/b?sv=1&sig=hush"),
        (
            "exception.message",
            "Get \"postgres://u:hush@h/db\": no /a?b=1, ann@b.c",
        ),
        ("url.query", "page=2"),
    ];

    let mut valid = span([1, 1, 0, 2], "GET /r?token=hush", &secrets);
    valid["status"] = Value::Null;
    valid["events"] = json!([{"name": "login", "timeUnixNano": "1000002000", "attributes": attributes(&[("password", "hush")])}]);
    valid["links"] = json!([{"traceId": "AB".repeat(16), "spanId": "cd".repeat(8), "attributes": [{"key": "l", "value": {"arrayValue": {}}}]}]);

    for _repeated in 0..2 {
        let (status, answer) = collector
            .send(&[group("a", &[valid.clone(), span([1, 0, 0, 2], "", &[])])])
            .await;
        assert_eq!(
            (status, &answer["partialSuccess"]["rejectedSpans"]),
            (200, &json!("1"))
        );
    }

    assert_eq!(
        collector.store.search(&Search::default(), 0).await.unwrap()[0].spans,
        1
    );

    let span = collector.store.span(1_u128.to_be_bytes(), 1).await.unwrap();
    assert!(!format!("{span:?}").contains("hush"), "{span:?}");
    assert_eq!(
        span.attributes["url.full"],
        "https://(hidden)@a/b?access_token=(hidden)"
    );
    assert_eq!(span.attributes["url.query"], "page=2");
    assert_eq!(
        span.attributes["exception.message"],
        "Get \"postgres://(hidden)@h/db\": no /a?b=1, ann@b.c"
    );

    assert_eq!(
        (&*span.events[0].name, span.events[0].offset_us),
        ("login", 2)
    );
    assert_eq!(
        (&span.links[0].trace, &*span.links[0].attributes["l"]),
        (&"ab".repeat(16), "[]")
    );
}

#[tokio::test]
async fn each_encoding_is_read_and_bad_requests_are_refused() {
    let collector = Collector::new().await;
    let message =
        |trace| request(&[group("a", &[span([trace, 1, 0, 2], "GET", &[])])]).encode_to_vec();
    let frame = |flag, message: Vec<u8>| {
        [&[flag], &(message.len() as u32).to_be_bytes()[..], &message].concat()
    };
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&message(3)).unwrap();

    for (path, kind, body, status) in [
        (HTTP_PATH, "application/x-protobuf", message(1), 200),
        (GRPC_PATH, "application/grpc", frame(0, message(2)), 200),
        (
            GRPC_PATH,
            "application/grpc",
            frame(1, gzip.finish().unwrap()),
            200,
        ),
        (
            HTTP_PATH,
            "Application/JSON; charset=utf-8",
            "\u{feff}{}".into(),
            200,
        ),
        (HTTP_PATH, "application/json", "{".into(), 400),
        (HTTP_PATH, "application/x-protobuf", vec![10, 9], 400),
        (HTTP_PATH, "application/x-protobuf", vec![0; 17 << 20], 413),
        (HTTP_PATH, "text/plain", message(4), 415),
    ] {
        assert_eq!(
            collector.post(path, kind, body.into()).await.0,
            status,
            "{kind}"
        );
    }
    assert_eq!(collector.find(Search::default()).await, [3, 2, 1]);
}

#[tokio::test]
async fn odd_values_and_spellings_lose_no_span() {
    let collector = Collector::new().await;
    let groups = |trace| {
        [group(
            "a",
            &[span([trace, 1, 0, 2], "GET", &[("k", "caf~")])],
        )]
    };
    let text = |trace| json!({"resourceSpans": groups(trace)}).to_string();

    let latin1 = |bytes: Vec<u8>| {
        let at = bytes.windows(4).position(|it| it == b"caf~").unwrap();
        [&bytes[..at + 3], b"\xe9", &bytes[at + 4..]].concat()
    };
    let snake_case = text(5)
        .replace("Spans", "_spans")
        .replace("Id", "_id")
        .replace("Value", "_value");

    for (trace, (kind, body, expected)) in (1_u128..).zip([
        (
            "x-protobuf",
            latin1(request(&groups(1)).encode_to_vec()),
            "caf\u{fffd}",
        ),
        ("json", latin1(text(2).into()), "caf\u{fffd}"),
        (
            "json",
            text(3).replace('~', r"\\ud83d\ud83d\ude00").into(),
            "caf\\ud83d😀",
        ),
        (
            "json",
            text(4)
                .replace(r#"stringValue":"caf~"#, r#"doubleValue":"NaN"#)
                .into(),
            "NaN",
        ),
        ("json", snake_case.into(), "caf~"),
    ]) {
        let answer = collector
            .post(HTTP_PATH, &format!("application/{kind}"), body.into())
            .await;
        assert_eq!(answer.0, 200, "{answer:?}");
        let span = collector.store.span(trace.to_be_bytes(), 1).await.unwrap();
        assert_eq!(span.attributes["k"], expected);
    }
}

#[test]
fn repeated_and_late_spans_do_not_count_and_names_are_limited() {
    let spans = Vec::from_iter((1..=300).map(|id| span([1, id, 0, 2], &format!("GET /{id}"), &[])));
    let observations = || batch(&[group("py", &spans)]).observations;
    let mut calls = Calls::default();
    let series = calls.count(observations(), 0);
    assert_eq!(
        series.iter().filter(|it| it.0.detail == "(other)").count(),
        100
    );
    assert_eq!(calls.count(observations(), 0), []);
    assert_eq!(Calls::default().count(observations(), 3_600_000), []);
}

#[tokio::test]
async fn a_full_collector_refuses_until_it_has_room() {
    use futures_util::{FutureExt, StreamExt, stream};

    let collector = Collector::new().await;
    let unfinished = || {
        let start = stream::iter([Ok::<_, String>(vec![0; (12 << 20) - (128 << 10)])]);
        let body = Body::from_stream(start.chain(stream::pending()));
        Box::pin(collector.post(HTTP_PATH, "application/json", body))
    };
    let mut pending = [unfinished(), unfinished()];
    assert!(pending.iter_mut().all(|it| it.now_or_never().is_none()));
    assert_eq!(collector.send(&[]).await.0, 503);
    drop(pending);
    assert_eq!(collector.send(&[]).await, (200, json!({})));
}

#[tokio::test]
async fn the_oldest_traces_go_whole_by_size_and_by_age() {
    let collector = Collector::open(Arc::new(tempfile::tempdir().unwrap()), 48).await;
    let text = "x".repeat(4000);
    let spans =
        Vec::from_iter((1..=100).map(|id| span([1, id, 0, 1], "a", &[("a", &text), ("b", &text)])));
    let mut request: OtlpRequest =
        Message::decode(&*request(&[group("a", &spans)]).encode_to_vec()).unwrap();
    for trace in 1..=70_u128 {
        let spans = &mut request.resource_spans[0].scope_spans[0].spans;
        spans
            .iter_mut()
            .for_each(|span| span.trace_id = trace.to_be_bytes().to_vec());
        for chunk in Batch::new(&request, 0).chunks {
            collector.store.add(chunk, 0).await.unwrap();
            assert!(collector.bytes() <= 48 << 20);
        }
    }
    let all = serde_json::from_value(json!({"limit": 100})).unwrap();
    let kept = collector.store.search(&all, 0).await.unwrap();
    assert!(
        (30..42).contains(&kept.len()) && kept.iter().all(|it| it.spans == 100),
        "{kept:?}"
    );
    assert!(collector.store.trace(1_u128.to_be_bytes()).await.is_err());

    collector.store.database.close().await;
    let collector = Collector::open(collector.dir, 32).await;
    collector.store.shrink().await.unwrap();
    assert!(collector.bytes() <= 24 << 20);
    collector.store.expire(60_000).await.unwrap();
    assert_eq!(
        collector
            .store
            .trace(70_u128.to_be_bytes())
            .await
            .unwrap()
            .rows
            .len(),
        100
    );
    collector.store.expire(60_001).await.unwrap();
    assert!(collector.find(Search::default()).await.is_empty());
    assert!(collector.store.services().await.unwrap().is_empty());
}

#[test]
fn only_figures_that_no_report_has_are_derived() {
    let groups = [
        group(
            "catena-a",
            &[span([1, 1, 0, 3], "GET", &[("peer.service", "py")])],
        ),
        group(
            "py",
            &[
                span([1, 2, 1, 2], "GET /", &[]),
                span([1, 3, 2, 3], "GET", &[("db.system", "redis")]),
                span(
                    [1, 4, 2, 3],
                    "SELECT",
                    &[
                        ("db.system.name", "mysql"),
                        ("db.namespace", "shop"),
                        ("server.address", "db1"),
                    ],
                ),
                span([1, 5, 2, 3], "GET", &[("peer.service", "b")]),
                span([1, 6, 2, 3], "GET", &[("peer.service", "down")]),
                span([1, 7, 2, 4], "send", &[]),
            ],
        ),
        group(
            "catena-b",
            &[
                span([1, 8, 5, 2], "GET /", &[]),
                span([1, 9, 8, 3], "SELECT", &[("db.system.name", "sqlite")]),
            ],
        ),
        group(
            "go",
            &[
                span([1, 10, 7, 5], "process", &[]),
                span([1, 11, 0, 5], "poll", &[("messaging.operation", "receive")]),
            ],
        ),
    ];

    let expected = [
        ("go", Kind::Consume, ""),
        ("go", Kind::Wait, "py"),
        ("py", Kind::Request, ""),
        ("py", Kind::Call, "catena-b"),
        ("py", Kind::Call, "down"),
        ("py", Kind::Database, "mysql:db1/shop"),
        ("py", Kind::Cache, "redis"),
        ("py", Kind::Publish, "queue"),
    ];

    for order in [[0, 1, 2, 3], [3, 2, 1, 0]] {
        let (mut calls, mut series) = (Calls::default(), Vec::new());
        for index in order {
            series.extend(calls.count(batch(&groups[index..=index]).observations, 0));
        }
        series.extend(calls.count(Vec::new(), 60_000));
        let mut keys = Vec::from_iter(
            series
                .iter()
                .map(|(key, _)| (&*key.service, key.kind, &*key.peer)),
        );
        keys.sort_unstable();
        assert_eq!(keys, expected);
    }
}

#[tokio::test]
async fn service_without_spans_is_found_by_the_calls_to_it_and_a_request_by_its_path() {
    let collector = Collector::new().await;
    let request = span(
        [1, 9, 0, 2],
        "GET /{*rest}",
        &[("url.path", "/Shop/7"), ("k", "/other")],
    );
    let call = span(
        [1, 8, 9, 3],
        "GET",
        &[("peer.service", "shop"), ("catena.version", "2")],
    );
    let other = span([2, 9, 0, 2], "POST /users", &[]);
    collector
        .add(&[group("catena-gateway", &[request, call, other])])
        .await;

    for (service, version, name, expected) in [
        ("shop", "", "", &[1][..]),
        ("shop", "2", "", &[1]),
        ("", "", "/shop/7", &[1]),
        ("shop", "", "hop/7", &[1]),
        ("", "", "shop", &[1]),
        ("", "", "GET example.com/shop", &[1]),
        ("", "", "POST /shop/7", &[]),
        ("", "", "/other", &[]),
    ] {
        let search = Search {
            service: service.into(),
            version: version.into(),
            name: name.into(),
            ..Search::default()
        };
        assert_eq!(
            collector.find(search).await,
            expected,
            "{service} {version} {name}"
        );
    }
}

#[tokio::test]
async fn stream_is_as_slow_as_its_first_byte_whichever_span_comes_last() {
    let collector = Collector::new().await;
    let stream = span(
        [1, 9000, 0, 2],
        "GET /events",
        &[("catena.first_byte_us", "3000")],
    );
    collector
        .send(&[group(
            "catena-gateway",
            &[stream, span([2, 500, 0, 2], "GET /slow", &[])],
        )])
        .await;
    collector
        .send(&[group(
            "shop",
            &[span([1, 8000, 9000, 2], "GET /events", &[])],
        )])
        .await;

    let search = Search {
        sort: super::Sort::Slowest,
        ..Search::default()
    };
    let found = collector.store.search(&search, 10_000).await.unwrap();
    let durations: Vec<_> = found.iter().map(|trace| trace.duration_us).collect();
    assert_eq!(durations, [500_000, 3000]);
}

#[tokio::test]
async fn spans_can_be_compressed_with_deflate() {
    let collector = Collector::new().await;
    let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), Compression::fast());
    let spans = request(&[group("shop", &[span([1, 1, 0, 2], "GET", &[])])]);
    encoder.write_all(&spans.encode_to_vec()).unwrap();

    let request = Request::post(HTTP_PATH)
        .header("content-type", "application/x-protobuf")
        .header("content-encoding", "deflate");
    let request = request.body(Body::from(encoder.finish().unwrap()));
    collector
        .routes
        .clone()
        .call(request.unwrap())
        .await
        .unwrap();
    assert_eq!(collector.find(Search::default()).await, [1]);
}
