//! Cached responses that replace failed calls.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use catena_middleware::reasons;
use http::Request;
use serde_json::json;
use tokio::time::Instant;
use tonic::{Code, body::Body};

use super::fake_service::{Answer, GrpcService, HttpService, read, request};
use crate::{BREAKER_OPEN, ResponseDeadline};

fn get(path: &str, user: &str) -> Request<Body> {
    // The trace differs in each call.
    let trace = format!("00-{:032x}-{:016x}-01", rand::random::<u128>(), 1);
    request(
        "GET",
        path,
        &[("authorization", user), ("traceparent", trace.as_str())],
    )
}

#[tokio::test]
async fn failed_call_gets_the_last_answer_of_its_user() {
    let status = Arc::new(AtomicUsize::new(200));
    let current = status.clone();
    let service = HttpService::new(move |_| match current.load(SeqCst) {
        200 => Answer::Content("order"),
        status => Answer::Http(u16::try_from(status).unwrap(), ("x", "")),
    });
    let client = service.client(json!({"fallback": "1h", "retries": 0}));
    let call = async |path: &str, user: &str| {
        let response = client.send(get(path, user)).await.unwrap();
        let status = response.status().as_u16();
        let (content, is_stale) = read(response).await;
        (status, content, is_stale)
    };
    let fresh = (200, "order".to_owned(), false);
    let stale = (200, "order".to_owned(), true);
    assert_eq!(call("/orders/7", "alice").await, fresh);

    status.store(503, SeqCst);
    assert_eq!(call("/orders/7", "alice").await, stale);
    assert_eq!(call("/orders/7", "bob").await.0, 503);
    assert_eq!(call("/orders/8", "alice").await.0, 503);

    // The order is deleted, and must not return.
    status.store(404, SeqCst);
    assert_eq!(call("/orders/7", "alice").await.0, 404);
    status.store(503, SeqCst);
    assert_eq!(call("/orders/7", "alice").await.0, 503);
}

#[tokio::test]
async fn empty_response_replaces_the_cached_one() {
    let service = HttpService::new(|number| match number {
        0 => Answer::Content("order"),
        1 => Answer::Http(200, ("x", "")),
        _ => Answer::Http(503, ("x", "")),
    });
    let client = service.client(json!({"fallback": "1h", "retries": 0}));
    let call = async || client.send(get("/orders/7", "alice")).await.unwrap();
    assert_eq!(read(call().await).await, ("order".to_owned(), false));
    assert_eq!(read(call().await).await, (String::new(), false));
    assert_eq!(read(call().await).await, (String::new(), true));
}

#[tokio::test]
async fn only_read_only_grpc_methods_have_a_fallback() {
    let service = GrpcService::new(|number| match number {
        0 | 1 => Answer::Content("user"),
        _ => Answer::Grpc(Code::Internal),
    });
    let settings = json!({"read-only": ["Get"], "idempotent": ["Put"], "fallback": "1h"});
    let client = service.client(settings);
    let call = async |path: &str| {
        let response = client.send(request("POST", path, &[])).await.unwrap();
        read(response).await
    };

    let fresh = ("user".to_owned(), false);
    assert_eq!(call("/shop.Shop/Get").await, fresh);
    assert_eq!(call("/shop.Shop/Put").await, fresh);
    assert_eq!(call("/shop.Shop/Get").await, ("user".to_owned(), true));
    assert_eq!(call("/shop.Shop/Put").await, (String::new(), false));
}

#[tokio::test(start_paused = true)]
async fn service_that_never_responds_gets_a_fallback_and_opens_the_breaker() {
    let service = HttpService::new(|number| match number {
        0 => Answer::Content("order"),
        _ => Answer::Never,
    });
    let client = service.client(json!({"fallback": "1h", "breaker": "classic"}));
    let call = async |path: &str| {
        let mut request = get(path, "alice");
        let deadline = Instant::now() + Duration::from_secs(60);
        request.extensions_mut().insert(ResponseDeadline(deadline));
        client.send(request).await
    };

    for is_stale in [false, true] {
        let response = read(call("/orders/7").await.unwrap()).await;
        assert_eq!(response, ("order".to_owned(), is_stale));
    }

    // The breaker opens after five failures in a row.
    for _ in 0..4 {
        let error = call("/orders/8").await.unwrap_err();
        assert!(error.is(&reasons::DEADLINE_EXCEEDED), "{error:?}");
    }

    let error = call("/orders/8").await.unwrap_err();
    assert!(error.is(&BREAKER_OPEN), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn uploads_and_short_response_deadlines_do_not_open_the_breaker() {
    let client = HttpService::new(|_| Answer::Never).client(json!({"breaker": "classic"}));
    for (method, millis) in [("POST", 60_000), ("GET", 10)] {
        for _ in 0..10 {
            let mut request = request(method, "/orders", &[]);
            let deadline = Instant::now() + Duration::from_millis(millis);
            request.extensions_mut().insert(ResponseDeadline(deadline));
            let error = client.send(request).await.unwrap_err();
            assert!(error.is(&reasons::DEADLINE_EXCEEDED), "{method}: {error:?}");
        }
    }
}
