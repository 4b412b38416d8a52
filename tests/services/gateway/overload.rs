//! Clients send ten times as many requests as a service can answer. A pool of the gateway protects
//! it.

use std::{
    env,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{Router, routing::get};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Instant, interval, sleep},
};

use crate::fixture::{
    TestGateway,
    http_client::{Client, VERSIONS},
};

/// The most requests that the pool sends to the service at the same time.
const WORKERS: usize = 2;

/// The most requests that wait for a worker.
const QUEUE: usize = 4;

/// The requests that a worker can serve in a second, and that each client sends in a second.
const RATE: usize = 20;

/// How long the service works on a request.
const WORK: Duration = Duration::from_millis(1000 / RATE as u64);

const CLIENTS: usize = 10 * WORKERS;

/// How long the clients send requests, unless [`SECONDS_VARIABLE`] is set.
const SECONDS_DEFAULT: usize = 3;

/// Environment variable with the duration in seconds.
const SECONDS_VARIABLE: &str = "CATENA_OVERLOAD_SECONDS";

/// A service that counts its requests.
#[derive(Default)]
struct ReportService {
    running: AtomicUsize,
    /// The most requests that ran at the same time.
    most_running: AtomicUsize,
    finished: AtomicUsize,
}

impl ReportService {
    async fn serve(&self) {
        let running = self.running.fetch_add(1, Ordering::Relaxed) + 1;
        self.most_running.fetch_max(running, Ordering::Relaxed);
        sleep(WORK).await;
        self.running.fetch_sub(1, Ordering::Relaxed);
        self.finished.fetch_add(1, Ordering::Relaxed);
    }
}

/// The responses that clients got.
#[derive(Debug, Default)]
struct Responses {
    answered: usize,
    refused: usize,
    slowest_refusal: Duration,
}

/// Sends requests at a constant rate. A client that had to wait sends the next ones without a
/// pause.
async fn send_requests(mut client: Client, count: usize) -> Responses {
    let mut responses = Responses::default();
    let mut ticks = interval(WORK);
    for _ in 0..count {
        ticks.tick().await;
        let sent_at = Instant::now();
        let response = client.call("GET", "/reports/daily", None).await;
        if response.status == 200 {
            responses.answered += 1;
            continue;
        }

        let reason = response.reason();
        let is_refusal = matches!(&*reason, "QUEUE_FULL" | "QUEUE_TIMEOUT");
        assert!(response.status == 503 && is_refusal, "{response:?}");
        assert!(response.headers.contains_key("retry-after"));
        responses.refused += 1;
        responses.slowest_refusal = responses.slowest_refusal.max(sent_at.elapsed());
    }
    responses
}

/// The service gets no more requests than it can serve, and all of these are answered. The others
/// are refused. This command overloads the gateway for 30 seconds, and prints the slowest refusal:
///
/// ```text
/// CATENA_OVERLOAD_SECONDS=30 tests/run gateway overload --nocapture
/// ```
#[tokio::test]
async fn overloaded_pool_answers_or_refuses_each_request() {
    let gateway = TestGateway::start().await;
    let reports = Arc::new(ReportService::default());
    let handler = reports.clone();
    let service = Router::new()
        .route("/reports/daily", get(async move || handler.serve().await))
        .route("/reports", get(async || "daily"));
    let _service = gateway.service(("reports", ""), service).await;
    let pool =
        json!({"path": "/reports/daily", "serve": "pool", "workers": WORKERS, "queue": QUEUE});
    gateway.set_routes_and_policies(
        json!([{"path": "/reports/{*rest}", "service": "reports"}]),
        json!({"paths": [pool]}),
    );
    gateway.wait_for("/reports").await;

    let seconds = env::var(SECONDS_VARIABLE).map_or(SECONDS_DEFAULT, |text| text.parse().unwrap());
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let version = VERSIONS[number % VERSIONS.len()];
        let client = Client::connect(version, gateway.address()).await;
        clients.spawn(send_requests(client, seconds * RATE));
    }
    let mut all = Responses::default();
    for responses in clients.join_all().await {
        all.answered += responses.answered;
        all.refused += responses.refused;
        all.slowest_refusal = all.slowest_refusal.max(responses.slowest_refusal);
    }
    eprintln!("{all:?}");
    assert_eq!(all.answered, reports.finished.load(Ordering::Relaxed));
    assert_eq!(reports.most_running.load(Ordering::Relaxed), WORKERS);
    assert!(all.refused > 0, "the pool was not overloaded");

    let mut client = gateway.client().await;
    let response = client.call("GET", "/reports/daily", None).await;
    assert_eq!(response.status, 200, "{response:?}");
}
