//! Retries and hedges.

use std::time::{Duration, Instant};

use catena_middleware::Deadline;
use catena_util::task::join_all;
use serde_json::json;
use tokio::time::timeout;
use tonic::Code;

use super::{
    TIMEOUT,
    fake_service::{Answer, FakeService, GrpcService, HttpService, read, request},
};

const UNAVAILABLE: Answer = Answer::Http(503, ("retry-after", "0"));

/// The number of requests for a call whose first request has this answer.
async fn requests<const GRPC: bool>(
    first: fn() -> Answer,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> usize {
    let service = FakeService::<GRPC>::new(move |number| match number {
        0 => first(),
        _ => Answer::Content("fine"),
    });
    let settings = json!({"read-only": ["Get"], "idempotent": ["shop.Shop/Put"]});
    let client = service.client(settings);
    let _result = client.send(request(method, path, headers)).await;
    service.requests()
}

#[tokio::test]
async fn only_idempotent_http_calls_are_repeated() {
    let key = [("idempotency-key", "7")];
    for (method, headers, after_503, after_loss) in [
        ("GET", &[][..], 2, 2),
        ("HEAD", &[], 2, 2),
        ("OPTIONS", &[], 2, 2),
        ("PUT", &[], 2, 2),
        ("DELETE", &[], 2, 2),
        ("POST", &[], 1, 1),
        ("PATCH", &[], 1, 1),
        ("POST", &key, 1, 1),
    ] {
        let found = requests::<false>(|| UNAVAILABLE, method, "/", headers).await;
        assert_eq!(found, after_503, "{method}");
        let found = requests::<false>(|| Answer::Lost, method, "/", headers).await;
        assert_eq!(found, after_loss, "{method}");
        let found = requests::<false>(|| Answer::Http(500, ("x", "")), method, "/", headers);
        assert_eq!(found.await, 1, "{method}");
        let found = requests::<false>(|| Answer::Http(504, ("x", "")), method, "/", headers);
        assert_eq!(found.await, 1, "{method}");
    }
}

#[tokio::test]
async fn lost_request_is_sent_as_often_as_the_settings_say() {
    for retries in [0, 2] {
        let service = HttpService::new(|_| Answer::Lost);
        let client = service.client(json!({ "retries": retries }));
        client.send(request("GET", "/", &[])).await.unwrap_err();
        assert_eq!(service.requests(), retries + 1);
    }
}

#[tokio::test]
async fn lost_requests_that_succeed_at_another_instance_do_not_open_the_breaker() {
    const IN_FLIGHT: usize = 10;
    let service = HttpService::new(|number| match number {
        ..IN_FLIGHT => Answer::Lost,
        _ => Answer::Content("fine"),
    });
    let client = service.client(json!({"breaker": "classic"}));
    let calls = (0..IN_FLIGHT).map(|_| client.send(request("GET", "/", &[])));
    for response in join_all(calls).await {
        assert_eq!(response.unwrap().status(), 200);
    }
}

#[tokio::test]
async fn only_declared_grpc_methods_are_repeated() {
    let failures: [fn() -> Answer; 2] = [|| Answer::Grpc(Code::Unavailable), || Answer::Lost];
    for (path, expected) in [
        ("/shop.Shop/Get", 2),
        ("/shop.Shop/Put", 2),
        ("/shop.Admin/Put", 1),
        ("/shop.Shop/Buy", 1),
    ] {
        for failure in failures {
            let found = requests::<true>(failure, "POST", path, &[]).await;
            assert_eq!(found, expected, "{path}");
        }
        let found = requests::<true>(|| Answer::Grpc(Code::NotFound), "POST", path, &[]);
        assert_eq!(found.await, 1, "{path}");
    }
}

#[tokio::test]
async fn retry_does_not_wait_beyond_the_deadline() {
    let service = HttpService::new(|_| Answer::Http(503, ("retry-after", "3600")));
    let client = service.client(json!({}));
    let deadline = Deadline::after(Instant::now(), Duration::from_secs(60)).unwrap();
    let response = deadline
        .enforce(client.send(request("GET", "/", &[])))
        .await;
    assert_eq!(response.unwrap().unwrap().status(), 503);
    assert_eq!(service.requests(), 1);
}

#[tokio::test]
async fn retries_have_a_budget() {
    let service = HttpService::new(|_| UNAVAILABLE);
    let client = service.client(json!({"breaker": "off"}));
    let calls = (0..200).map(|_| client.send(request("GET", "/", &[])));
    for response in join_all(calls).await {
        assert_eq!(response.unwrap().status(), 503);
    }
    // 20 % of the calls, and 10 per second.
    let retries = service.requests() - 200;
    assert!((100..=140).contains(&retries), "{retries}");
}

#[tokio::test]
async fn slow_call_is_hedged() {
    const SLOW: usize = 100;
    let service = GrpcService::new(|number| match number {
        SLOW => Answer::Never,
        _ => Answer::Content("fine"),
    });
    let client = service.client(json!({"read-only": ["Get"], "hedge": true}));
    for _ in 0..=SLOW {
        let response = client.send(request("POST", "/shop.Shop/Get", &[])).await;
        let (content, is_stale) = read(response.unwrap()).await;
        assert_eq!((content.as_str(), is_stale), ("fine", false));
    }
    assert!(service.requests() > SLOW + 1);
}

/// The service refuses the second request, because it is still executing the first one.
#[tokio::test]
async fn hedge_that_gets_409_does_not_cancel_the_first_request() {
    const SLOW: usize = 100;
    let service = HttpService::new(|number| match number {
        ..SLOW => Answer::Content("created"),
        SLOW => Answer::AfterNextRequest("created"),
        _ => Answer::Http(409, ("retry-after", "1")),
    });
    let client = service.client(json!({"hedge": true, "idempotent": ["post"]}));
    for _ in 0..=SLOW {
        let request = request("POST", "/orders", &[("idempotency-key", "7")]);
        let response = timeout(TIMEOUT, client.send(request)).await.unwrap();
        assert_eq!(response.unwrap().status(), 200);
    }
    assert_eq!(service.requests(), SLOW + 2);
}

#[tokio::test]
async fn client_error_ends_a_hedged_read() {
    const SLOW: usize = 100;
    let service = HttpService::new(|number| match number {
        SLOW => Answer::Never,
        _ => Answer::Http(404, ("x", "")),
    });
    let client = service.client(json!({"hedge": true}));
    for _ in 0..=SLOW {
        let response = timeout(TIMEOUT, client.send(request("GET", "/orders/7", &[])));
        assert_eq!(response.await.unwrap().unwrap().status(), 404);
    }
}
