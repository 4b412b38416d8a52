//! Overload protection: rate limits, pools, and changes of the settings while requests are served.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use catena_middleware::Error;
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::fixture::{
    Gate, Options, TestGateway,
    http_client::{VERSIONS, Version},
};

#[tokio::test]
async fn clients_learn_what_is_left_of_a_limit() {
    let limit = json!({"rate": "2/h", "by": {"header": "x-key"}});
    let policies = json!({"paths": [{"path": "/hello", "limits": [limit]}]});
    let gateway = TestGateway::start().await;
    gateway.set_policies(policies);

    for version in VERSIONS {
        let mut client = gateway.connect(version).await;
        let key = format!("secret-of-{version:?}");
        let headers = [("x-key", &*key), ("accept-language", "en")];
        for (status, remaining) in [(200, "1"), (200, "0"), (429, "0")] {
            let response = client.call_with("GET", "/hello", &headers, "").await;
            assert_eq!(response.status, status, "{response:?}");
            assert_eq!(response.headers["ratelimit-limit"], "2");
            assert_eq!(response.headers["ratelimit-remaining"], remaining);
            assert!(response.headers.contains_key("ratelimit-reset"));
            if status == 429 {
                assert_eq!(response.reason(), "RATE_LIMITED");
                assert!(response.headers.contains_key("retry-after"));
                assert_eq!(response.json()["message"], "too many requests: /hello");
            }
        }

        let response = client.call("GET", "/ping", None).await;
        assert_eq!(response.status, 200);
        assert!(!response.headers.contains_key("ratelimit-limit"));
    }

    let refused = r#"catena_policy_refused_total{policy="/hello",reason="RATE_LIMITED"} 2"#;
    gateway.wait_for_metric(refused).await;
}

#[tokio::test]
async fn grpc_clients_get_a_code_and_a_delay() {
    let policies = json!({"paths": [{"path": "/shop.Orders/{method}", "limits": ["1/h"]}]});
    let gateway = TestGateway::start().await;
    let routes = json!([{"path": "/shop.Orders/{*rest}", "service": "shop"}]);
    gateway.set_routes_and_policies(routes, policies);

    let mut client = gateway.connect(Version::Http2).await;
    let headers = [("content-type", "application/grpc")];
    // The first call is allowed, although no instance of the service is registered.
    for is_allowed in [true, false] {
        let call = client.call_with("POST", "/shop.Orders/Create", &headers, "");
        let response = call.await;
        assert_eq!(response.headers["ratelimit-remaining"], "0");
        if !is_allowed {
            let status = Status::from_header_map(&response.headers).unwrap();
            assert_eq!(status.code(), Code::ResourceExhausted);
            let error = Error::from(status);
            assert_eq!((error.code(), error.reason()), (429, "RATE_LIMITED"));
            assert!(error.retry_after().is_some());
        }
    }
}

/// Services on kratos, for example, treat `%2F` as `/`.
#[tokio::test]
async fn an_encoded_slash_does_not_avoid_the_limits_of_a_path() {
    let gateway = TestGateway::start().await;
    let routes = json!([{"path": "/{*rest}", "service": "nobody"}]);
    let policies = json!({"paths": [
        {"path": "/reports/{id}", "limits": ["1/h"]},
        {"path": "/files/{name}", "limits": ["1/h"]},
    ]});
    gateway.set_routes_and_policies(routes, policies);

    let mut client = gateway.client().await;
    for (path, reason) in [
        ("/reports%2F7", "NO_INSTANCE"),
        ("/reports/7", "RATE_LIMITED"),
        ("/reports%2f8", "RATE_LIMITED"),
        // Other services treat `%2F` as a part of the name.
        ("/files/a%2Fb", "NO_INSTANCE"),
        ("/files/c%2Fd", "RATE_LIMITED"),
        ("/other%2Ffile", "NO_INSTANCE"),
    ] {
        let response = client.call("GET", path, None).await;
        assert_eq!(response.reason(), reason, "{path}");
    }
}

#[tokio::test]
async fn each_user_has_a_limit() {
    let limit = json!({"rate": "1/h", "by": "user"});
    let policies = json!({"paths": [{"path": "/hello", "limits": [limit]}]});
    let gateway = TestGateway::with_authentication().await;
    gateway.set_policies(policies);
    let mut client = gateway.client().await;
    for name in ["ann", "bob"] {
        let token = gateway.log_in(name, &[]).await;
        for status in [200, 429] {
            let headers = [("authorization", &*token)];
            let response = client.call_with("GET", "/hello", &headers, "").await;
            assert_eq!(response.status, status, "{name}: {response:?}");
        }
    }
}

#[tokio::test]
async fn full_pool_refuses_requests_at_once() {
    let policies =
        json!({"paths": [{"path": "/trouble/gate", "serve": "pool", "workers": 1, "queue": 0}]});
    let gateway = TestGateway::start().await;
    gateway.set_policies(policies);

    for version in VERSIONS {
        let mut first = gateway.connect(version).await;
        let request = first.request("GET", "/trouble/gate", &[], "");
        let first = tokio::spawn(async move { first.try_send(request).await });
        gateway.gate.wait_for_request().await;

        let mut second = gateway.connect(version).await;
        let response = second.call("GET", "/trouble/gate", None).await;
        assert_eq!(
            (response.status, response.reason()),
            (503, "QUEUE_FULL".to_owned())
        );
        assert_eq!(response.headers["retry-after"], "1");
        // Other paths have no pool.
        assert_eq!(second.call("GET", "/hello", None).await.status, 200);

        gateway.gate.release(1);
        assert_eq!(first.await.unwrap().unwrap().status, 200);
    }
}

#[tokio::test]
async fn long_requests_leave_their_worker() {
    let routes = |_app: &catena_app::App, gate: &Gate| {
        let gate = gate.clone();
        let poll = async move || {
            let _permit = catena_middleware::long_requests::acquire_permit().unwrap();
            gate.pass().await;
        };
        axum::Router::new().route("/poll", axum::routing::get(poll))
    };
    let options = Options {
        routes: Some(routes),
        ..Default::default()
    };
    let gateway = TestGateway::start_with(options).await;
    let policy = json!({"path": "/{*rest}", "serve": "pool", "workers": 1, "queue": 0});
    gateway.set_policies(json!({"paths": [policy]}));

    let mut waiting = gateway.client().await;
    let poll = tokio::spawn(async move { waiting.call("GET", "/poll", None).await });
    gateway.gate.wait_for_request().await;

    let mut client = gateway.client().await;
    assert_eq!(client.call("GET", "/ping", None).await.status, 200);
    poll.abort();
}

/// Requests succeed the whole time, and a limit that has not changed is not forgotten.
#[tokio::test]
async fn settings_change_without_a_failed_request() {
    let with = |hello: Value| {
        let used_up = json!({"path": "/ping", "limits": ["1/h"]});
        json!({"paths": [hello, used_up]})
    };
    let variants = [
        json!({"path": "/hello"}),
        json!({"path": "/hello", "serve": "pool", "workers": 4}),
        json!({"path": "/{*rest}", "serve": "guarded", "limits": ["1000000/s"]}),
        json!({"path": "/hello", "serve": "pool", "workers": 8, "queue": 0}),
    ];

    let gateway = TestGateway::start().await;
    gateway.set_policies(with(variants[0].clone()));
    let mut client = gateway.client().await;
    assert_eq!(client.call("GET", "/ping", None).await.status, 200);

    let is_done = Arc::new(AtomicBool::new(false));
    let mut clients = Vec::new();
    for version in VERSIONS {
        let (mut client, is_done) = (gateway.connect(version).await, is_done.clone());
        clients.push(tokio::spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                let response = client.call("GET", "/hello", None).await;
                assert_eq!(response.status, 200, "{response:?}");
            }
        }));
    }

    for round in 0..200 {
        gateway.set_policies(with(variants[round % variants.len()].clone()));
        assert_eq!(client.call("GET", "/ping", None).await.status, 429);
    }
    is_done.store(true, Ordering::Relaxed);

    for client in clients {
        client.await.unwrap();
    }
}
