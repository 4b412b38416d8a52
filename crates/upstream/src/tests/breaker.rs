//! Circuit breakers, and the limit of concurrent calls.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

use catena_middleware::{Deadline, reasons};
use catena_util::task::{join_all, spawn};
use serde_json::json;
use tonic::{Code, Status};

use super::{
    fake_service::{Answer, GrpcService, HttpService, request, upstream},
    wait_until,
};
use crate::{BREAKER_OPEN, Upstreams, state::BreakerState};

#[tokio::test]
async fn failing_method_is_refused_until_it_recovers() {
    let is_failing = Arc::new(AtomicBool::new(true));
    let failing = is_failing.clone();
    let service = GrpcService::new(move |_| match failing.load(SeqCst) {
        true => Answer::Grpc(Code::Internal),
        false => Answer::Content("fine"),
    });
    let client = service.client(json!({"breaker": {"window": "500ms", "min-calls": 5}}));
    let call = async || client.send(request("POST", "/shop.Shop/Buy", &[])).await;
    wait_until("calls are refused", async || match call().await {
        Ok(_failed) => false,
        Err(error) => {
            assert!(error.is(&BREAKER_OPEN), "{error:?}");
            assert!(error.retry_after().is_some());
            assert_eq!(Status::from(error).code(), Code::Unavailable);
            true
        }
    })
    .await;
    // Other methods are not affected.
    let other = client.send(request("POST", "/shop.Shop/Sell", &[])).await;
    other.unwrap();

    is_failing.store(false, SeqCst);
    wait_until("all calls pass", async || {
        let mut calls = Vec::new();
        for _ in 0..50 {
            calls.push(call().await);
        }
        calls.iter().all(Result::is_ok)
    })
    .await;
}

#[tokio::test]
async fn callers_without_patience_do_not_open_the_breaker() {
    let service = HttpService::new(|_| Answer::Never);
    let upstreams = Upstreams::default();
    let upstream = upstream(&upstreams, json!({}));
    let client = &upstream.protect(service);
    let calls = (0..50).map(|_| async move {
        let deadline = Deadline::after(Instant::now(), Duration::from_millis(5)).unwrap();
        let call = client.send(request("POST", "/", &[]));
        deadline.enforce(call).await
    });
    for result in join_all(calls).await {
        assert!(result.unwrap_err().is(&reasons::DEADLINE_EXCEEDED));
    }

    let method = upstream.method("POST");
    let state = method.breakers.state(method.service.clock.now());
    assert_eq!(state, BreakerState::Closed);
}

#[tokio::test]
async fn calls_above_the_limit_are_refused() {
    let service = HttpService::new(|number| match number {
        0 => Answer::Never,
        _ => Answer::Content("fine"),
    });
    let upstreams = Upstreams::default();
    let client = upstream(&upstreams, json!({"concurrency": 1})).protect(service.clone());
    let first = spawn({
        let client = client.clone();
        async move { client.send(request("POST", "/", &[])).await }
    });
    wait_until("the service has the first call", async || {
        service.requests() == 1
    })
    .await;
    let refused = client.send(request("POST", "/", &[])).await.unwrap_err();
    assert!(refused.is(&reasons::OVERLOADED), "{refused:?}");
    assert_eq!(service.requests(), 1);
    let mut metrics = String::new();
    upstreams.write_metrics(&mut metrics);
    let line =
        r#"catena_upstream_refusals_total{service="shop",method="POST",reason="concurrency"} 1"#;
    assert!(metrics.lines().any(|found| found == line), "{metrics}");

    // A new limit applies at once.
    upstream(&upstreams, json!({"concurrency": 2}));
    client.send(request("POST", "/", &[])).await.unwrap();
    first.abort();
}

#[tokio::test]
async fn separate_upstreams_share_their_settings_but_not_their_breaker() {
    let upstreams = Upstreams::default();
    let name = catena_registry::ServiceName::new("shop").unwrap();
    let service = HttpService::new(|_| Answer::Http(500, ("x", "")));
    let [first, second] = [(); 2].map(|()| upstreams.separate(&name).protect(service.clone()));
    upstream(&upstreams, json!({"breaker": "classic"}));
    for _ in 0..5 {
        first.send(request("GET", "/", &[])).await.unwrap();
    }
    let refused = first.send(request("GET", "/", &[])).await.unwrap_err();
    assert!(refused.is(&BREAKER_OPEN), "{refused:?}");
    second.send(request("GET", "/", &[])).await.unwrap();
}
