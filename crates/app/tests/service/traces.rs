//! The spans of requests, calls and attempts, as a collector gets them.

use std::sync::{Arc, atomic::AtomicU32, atomic::Ordering::SeqCst};

use bytes::Bytes;
use catena_app::{
    App, Error, Result, Service, Settings, Success,
    axum::{
        Router,
        routing::{get, post},
    },
    data::{self, Tables, Transaction},
    queue::{Handler, async_trait},
    reasons,
};
use catena_exporter::COLLECTOR;
use catena_telemetry::trace::{
    Attribute, SpanKind, attribute,
    otlp::{collector::trace::v1::ExportTraceServiceRequest, trace::v1::Span},
};
use http::Request;
use prost::Message;
use tokio::{sync::watch, time::timeout};

use crate::{Fixture, TIMEOUT};

/// Starts a collector, and returns the spans that it gets.
async fn start_collector(fixture: &Fixture) -> watch::Receiver<Vec<Span>> {
    let (sender, spans) = watch::channel(Vec::new());
    let receive = post(async move |body: Bytes| {
        let resources = ExportTraceServiceRequest::decode(body)
            .unwrap()
            .resource_spans;
        let scopes = resources.into_iter().flat_map(|it| it.scope_spans);
        sender.send_modify(|spans| spans.extend(scopes.flat_map(|it| it.spans)));
    });
    let collector = Service::new(COLLECTOR).http(Router::new().route("/v1/traces", receive));
    fixture
        .serve(collector.forms_below("/v1/").without_traces())
        .await;
    spans
}

/// A shop that calls a stock service, which fails at every other request.
struct System {
    fixture: Fixture,
    spans: watch::Receiver<Vec<Span>>,
}

impl System {
    async fn start() -> Self {
        let fixture = Fixture::start();
        let spans = start_collector(&fixture).await;

        let requests = Arc::new(AtomicU32::new(0));
        let count = get(async move || match requests.fetch_add(1, SeqCst) % 2 {
            0 => Err(Error::of(&reasons::UNAVAILABLE)),
            _ => Ok(Success::new(7)),
        });
        let stock = Service::new("stock").http(Router::new().route("/count/{sku}", count));
        fixture.serve(stock.time_limit(TIMEOUT)).await;

        let client = fixture
            .app
            .http_client("stock")
            .unwrap()
            .with_timeout(TIMEOUT);
        let buy = get(async move || {
            client
                .get::<u32>("/count/secret?key=secret")
                .await
                .map(Success::new)
        });

        let fail = get(async || Error::internal("secret"));
        let routes = Router::new().route("/buy", buy).route("/fail", fail);
        fixture
            .serve(Service::new("shop").http(routes).time_limit(TIMEOUT))
            .await;

        let is_on = async {
            while !fixture.app.tracer("shop").is_on() {
                tokio::task::yield_now().await;
            }
        };
        timeout(TIMEOUT, is_on).await.unwrap();
        Self { fixture, spans }
    }

    /// Sends a request to the shop, and returns the spans of the trace once it has this many.
    async fn trace(&mut self, path: &str, (name, value): (&str, &str), count: usize) -> Vec<Span> {
        let client = self.fixture.app.http_client("shop").unwrap();
        let request = Request::get(path)
            .header(name, value)
            .body(Default::default());
        let response = client.forward(request.unwrap()).await.unwrap();
        let id = u128::from_str_radix(response.headers()["x-trace-id"].to_str().unwrap(), 16);
        let id = id.unwrap().to_be_bytes();
        let of_trace =
            |spans: &[Span]| Vec::from_iter(spans.iter().filter(|it| it.trace_id == id).cloned());
        let complete = self.spans.wait_for(|spans| of_trace(spans).len() >= count);
        let mut spans = of_trace(&timeout(TIMEOUT, complete).await.unwrap().unwrap());
        spans.sort_by_key(|span| span.start_time_unix_nano);
        assert!(!format!("{spans:?}").contains("secret"), "{spans:?}");
        spans
    }
}

#[tokio::test]
async fn a_retried_call_has_a_span_for_each_attempt() {
    let mut system = System::start().await;
    let parent = ("b3", "80f198ee56343ba864fe8b2a57d3eff7-e457b5a2e4d86bd1-1");
    let spans = system.trace("/buy", parent, 6).await;
    let describe = |span: &Span| {
        let parent = spans
            .iter()
            .position(|it| it.span_id == span.parent_span_id);
        (
            span.name.clone(),
            span.kind(),
            parent,
            span.status.is_some(),
        )
    };

    let expected = [
        ("GET /buy", SpanKind::Server, None, false),
        ("call stock", SpanKind::Internal, Some(0), false),
        ("GET", SpanKind::Client, Some(1), true),
        ("GET /count/{sku}", SpanKind::Server, Some(2), true),
        ("GET", SpanKind::Client, Some(1), false),
        ("GET /count/{sku}", SpanKind::Server, Some(4), false),
    ];

    let expected =
        expected.map(|(name, kind, parent, failed)| (name.to_owned(), kind, parent, failed));
    assert_eq!(Vec::from_iter(spans.iter().map(describe)), expected);
    assert_eq!(
        spans[0].parent_span_id,
        0xe457_b5a2_e4d8_6bd1_u64.to_be_bytes()
    );

    let events = Vec::from_iter(spans[1].events.iter().map(|event| &*event.name));
    assert_eq!(events, ["instance chosen", "retry", "instance chosen"]);
    assert!(
        spans[4]
            .attributes
            .contains(&attribute("catena.attempt", Attribute::Integer(2)))
    );
    system.fixture.stop().await;
}

#[tokio::test]
async fn a_request_that_is_not_sampled_keeps_its_span_if_it_fails() {
    let mut system = System::start().await;
    let parent = (
        "traceparent",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00",
    );
    let spans = system.trace("/fail", parent, 1).await;
    assert_eq!(spans[0].name, "GET /fail");
    assert!(
        spans[0]
            .attributes
            .contains(&attribute("error.type", "INTERNAL".into()))
    );
    system.fixture.stop().await;
}

struct Ignore;

#[async_trait]
impl Handler for Ignore {
    async fn handle(&self, _tx: &mut Transaction, _message: &data::Message) -> Result<()> {
        Ok(())
    }
}

/// A program that starts again finds messages that have waited for it.
#[tokio::test]
async fn a_message_has_its_span_before_any_service_listens() {
    const TABLES: Tables = Tables::new("points", &[]);

    let (fixture, dir) = (Fixture::start(), tempfile::tempdir().unwrap());
    let mut spans = start_collector(&fixture).await;
    let sqlite = |name| format!("sqlite:{}", dir.path().join(name).display());
    let settings = Settings::new("points")
        .database(&sqlite("points.db"))
        .queue(&sqlite("queue.db"));
    let worker = App::with_store(fixture.member.kv(), settings).unwrap();
    let messaging = worker.messaging(&TABLES).await.unwrap();

    let mut message = data::Message::new("visits", "ann", "");
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    message.headers.insert("traceparent".into(), parent.into());
    messaging.queue().publish(&[message]).await.unwrap();
    messaging.consume("visits", Ignore).unwrap();

    let processed = spans.wait_for(|spans| spans.iter().any(|it| it.name == "visits process"));
    timeout(TIMEOUT, processed).await.unwrap().unwrap();
    worker.shut_down().await;
    fixture.stop().await;
}
