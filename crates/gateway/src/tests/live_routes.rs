//! Routes that change while the gateway runs, with real services behind them.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{
    Json, Router,
    extract::{Request, WebSocketUpgrade, ws::WebSocket},
    http::StatusCode,
    response::{IntoResponse, Sse, sse::Event},
    routing::{any, get, post},
};
use catena_api::example::{UserRequest, user_service_client::UserServiceClient};
use catena_middleware::Error;
use catena_registry::Scheme;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::{Notify, mpsc},
    task::JoinSet,
};
use tonic::Code;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::fixture::{
    Options, STEP_TIMEOUT, TestGateway, channel,
    http_client::{Client, VERSIONS},
};

/// The time limit of built-in routes in tests of long requests. Every request takes longer, so the
/// tests fail if this limit applies to configured routes.
const DEFAULT_LIMIT: Duration = Duration::from_nanos(1);

/// Requests in which the share of a service is measured.
const REQUESTS: usize = 300;

/// Requests that show that a service gets none or all.
const FEW_REQUESTS: usize = 30;

async fn start_with_short_timeout() -> TestGateway {
    let options = Options {
        timeout: DEFAULT_LIMIT,
        ..Options::default()
    };
    TestGateway::start_with(options).await
}

/// A service that answers every request with a text.
fn answering(text: &'static str) -> Router {
    Router::new().fallback(async move || text)
}

/// A service that answers with the request that it got.
fn echo() -> Router {
    Router::new().fallback(async |request: Request| {
        let (head, body) = request.into_parts();
        let headers = head.headers.iter();
        let headers = headers.map(|(name, value)| {
            let value = String::from_utf8_lossy(value.as_bytes());
            (name.as_str().to_owned(), Value::from(value))
        });
        let headers: serde_json::Map<_, _> = headers.collect();

        let body = body.collect().await.unwrap().to_bytes();
        Json(json!({
            "method": head.method.as_str(),
            "target": head.uri.to_string(),
            "headers": headers,
            "body": String::from_utf8_lossy(&body),
        }))
    })
}

#[tokio::test]
async fn weights_change_without_a_failed_request() {
    let gateway = TestGateway::start().await;
    let _old = gateway.service(("old", ""), answering("old")).await;
    let _new = gateway.service(("new", ""), answering("new")).await;
    let set_weights = |old: u32, new: u32| {
        gateway.set_routes(json!([
            {
                "path": "/shop",
                "services": [{"name": "old", "weight": old}, {"name": "new", "weight": new}],
            },
            {"path": "/old", "service": "old"},
            {"path": "/new", "service": "new"},
        ]));
    };

    set_weights(1, 0);
    gateway.wait_for("/old").await;
    gateway.wait_for("/new").await;

    let stopped = Arc::new(AtomicBool::new(false));
    let mut callers = JoinSet::new();
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let stopped = stopped.clone();
        callers.spawn(async move {
            while !stopped.load(Ordering::Relaxed) {
                let response = client.call("GET", "/shop", None).await;
                assert_eq!(response.status, 200, "{response:?}");
            }
        });
    }

    let mut client = gateway.client().await;
    let mut count_new = async |requests: usize| {
        let mut count = 0;
        for _ in 0..requests {
            let response = client.call("GET", "/shop", None).await;
            assert_eq!(response.status, 200, "{response:?}");
            count += usize::from(response.body == "new");
        }
        count
    };
    assert_eq!(count_new(FEW_REQUESTS).await, 0);

    set_weights(8, 2);
    let count = count_new(REQUESTS).await;
    // Six standard deviations on each side of 60.
    assert!((18..=102).contains(&count), "{count}");

    // A change applies to the next request.
    set_weights(0, 1);
    assert_eq!(count_new(FEW_REQUESTS).await, FEW_REQUESTS);

    stopped.store(true, Ordering::Relaxed);
    while let Some(ended) = callers.join_next().await {
        ended.unwrap();
    }
}

#[tokio::test]
async fn canary_gets_the_requests_with_its_header() {
    let gateway = TestGateway::start().await;
    let _stable = gateway
        .service(("shop", "stable"), answering("stable"))
        .await;

    let _canary = gateway
        .service(("shop", "canary"), answering("canary"))
        .await;
    let to = |track: &str| json!([{"name": "shop", "labels": {"track": track}}]);
    gateway.set_routes(json!([
        {"path": "/{*rest}", "services": to("stable")},
        {"path": "/items", "headers": {"x-canary": "1"}, "services": to("canary")},
        {"path": "/canary", "services": to("canary")},
    ]));
    gateway.wait_for("/items").await;
    gateway.wait_for("/canary").await;

    let mut client = gateway.client().await;
    for (path, headers, expected) in [
        ("/items", &[("x-canary", "1")][..], "canary"),
        ("/items", &[], "stable"),
        ("/other", &[("x-canary", "1")], "stable"),
    ] {
        let response = client.call_with("GET", path, headers, "").await;
        assert_eq!(response.body, expected, "{path} {headers:?}");
    }

    // The gateway serves its own readiness whatever the routes are.
    let ready = client.call("GET", "/readyz", None).await;
    assert!(ready.body.contains("checks"), "{ready:?}");
}

#[tokio::test]
async fn service_gets_the_request_with_changed_path_and_headers() {
    let gateway = TestGateway::start().await;
    let _echo = gateway.service(("echo", ""), echo()).await;
    gateway.set_routes(json!([
        {"path": "/items/{id}/{*rest}", "service": "echo", "rewrite": "/v2/{*rest}/{id}"},
    ]));
    gateway.wait_for("/items/7/a").await;

    let id = "0af7651916cd43dd8448eb211c80319c";
    let parent = format!("00-{id}-b7ad6b7169203331-01");
    let headers = [
        ("content-type", "text/plain"),
        ("traceparent", parent.as_str()),
        ("x-request-timeout-ms", "60000"),
        ("x-user-id", "admin"),
        ("x-other", "1"),
    ];

    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let path = "/items/a%20b/x/y?q=1";
        let response = client.call_with("POST", path, &headers, "hello").await;
        let got = response.json();
        assert_eq!(got["method"], "POST");
        assert_eq!(got["target"], "/v2/x/y/a%20b?q=1");
        assert_eq!(got["body"], "hello");

        let header = |name: &str| got["headers"][name].as_str().unwrap_or_default();
        assert_eq!(header("x-other"), "1");
        assert_eq!(header("x-user-id"), "");
        assert_eq!(header("x-forwarded-for"), "127.0.0.1");
        assert_eq!(header("x-forwarded-proto"), "http");
        assert_eq!(header("x-forwarded-host"), "localhost");

        let trace = header("traceparent");
        assert!(trace.contains(id) && trace != parent, "{trace}");

        let remaining: u64 = header("x-request-timeout-ms").parse().unwrap();
        assert!(remaining < 60_000, "{remaining}");
    }

    // Requests without a configured route go to the gateway itself.
    let mut client = gateway.client().await;
    assert_eq!(client.call("GET", "/ping", None).await.status, 200);

    let missing = client.call("GET", "/items", None).await;
    assert_eq!(missing.reason(), "ROUTE_NOT_FOUND");
}

/// Redirects to the address in the `Host` header, as nginx does for a directory.
async fn redirect(request: Request) -> impl IntoResponse {
    let host = request.headers()["host"].to_str().unwrap();
    let location = match request.uri().path() {
        "/login" => "https://login.example.com/".to_owned(),
        path => format!("http://{host}{path}/?a=b"),
    };
    (StatusCode::MOVED_PERMANENTLY, [("location", location)])
}

#[tokio::test]
async fn redirects_to_the_address_of_a_service_lead_to_the_gateway() {
    let gateway = TestGateway::start().await;
    let router = Router::new().fallback(redirect);
    let _docs = gateway.service(("docs", ""), router.clone()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());

    tokio::spawn(async { axum::serve(listener, router).await });
    gateway.set_routes(json!([
        {"path": "/{*rest}", "service": "docs"},
        {"path": "/shop/{*rest}", "service": "docs", "rewrite": "/{*rest}"},
        {"path": "/old/{*rest}", "url": url, "rewrite": "/v2/{*rest}"},
    ]));
    gateway.wait_for("/docs").await;

    let mut client = gateway.client().await;
    for (path, expected) in [
        ("/docs", "/docs/?a=b"),
        ("/shop/docs", "/shop/docs/?a=b"),
        ("/old/docs", "/old/docs/?a=b"),
        // Browsers would treat `//evil.example/` as the URL of another site.
        ("//evil.example", "/evil.example/?a=b"),
        ("/login", "https://login.example.com/"),
    ] {
        let response = client.call("GET", path, None).await;
        assert_eq!(response.headers["location"], expected, "{path}");
    }
}

#[tokio::test]
async fn mirror_gets_a_copy_and_does_not_delay_the_request() {
    let gateway = TestGateway::start().await;
    let _shop = gateway.service(("shop", ""), answering("shop")).await;
    let (sender, mut copies) = mpsc::channel(1);
    let mirror = Router::new().fallback(async move |request: Request| {
        let path = request.uri().path().to_owned();
        if let Ok(body) = request.into_body().collect().await {
            // The test may have ended.
            let _ended = sender.send((path, body.to_bytes())).await;
        }
        // It never responds.
        std::future::pending::<()>().await;
    });

    let _next = gateway.service(("next", ""), mirror).await;
    gateway.set_routes(json!([
        {"path": "/shop/{*rest}", "service": "shop", "mirror": "next"},
    ]));
    gateway.wait_for("/shop").await;

    let mut client = gateway.client().await;
    loop {
        let response = client
            .call("POST", "/shop/orders", Some("{\"item\":7}"))
            .await;
        assert_eq!((response.status, response.body.as_str()), (200, "shop"));

        // The first requests may come before the gateway has discovered the mirror.
        let Ok((path, body)) = copies.try_recv() else {
            tokio::task::yield_now().await;
            continue;
        };
        if path == "/shop/orders" {
            assert_eq!(body, "{\"item\":7}");
            break;
        }
    }
}

#[tokio::test]
async fn event_streams_have_no_default_time_limit() {
    let gateway = start_with_short_timeout().await;
    let gate = Arc::new(Notify::new());
    let opened = gate.clone();
    let events = Router::new().route(
        "/events",
        get(async move || {
            let first = stream::iter([Ok::<_, Infallible>(Event::default().data("first"))]);
            let second = stream::once(async move {
                opened.notified().await;
                Ok(Event::default().data("second"))
            });
            Sse::new(first.chain(second))
        }),
    );

    let _events = gateway.service(("events", ""), events).await;
    gateway.set_routes(json!([{"path": "/{*rest}", "service": "events"}]));
    gateway.wait_for("/other").await;

    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let request = client.request("GET", "/events", &[], "");
        let mut body = client.begin(request).await.unwrap().into_body();
        // The first event arrives before the service sends the second one.
        let first = body.frame().await.unwrap().unwrap();
        assert_eq!(first.into_data().unwrap(), "data: first\n\n");
        gate.notify_one();
        let rest = body.collect().await.unwrap().to_bytes();
        assert_eq!(rest, "data: second\n\n");
    }
}

/// The service repeats each message, until the client closes the WebSocket.
async fn repeat(mut socket: WebSocket) {
    while let Some(Ok(message)) = socket.recv().await {
        if socket.send(message).await.is_err() {
            return;
        }
    }
}

#[tokio::test]
async fn websockets_are_passed_on() {
    let gateway = start_with_short_timeout().await;
    let open = async |upgrade: WebSocketUpgrade| upgrade.on_upgrade(repeat);
    let service = Router::new().route("/socket", any(open));
    let _socket = gateway.service(("socket", ""), service).await;
    gateway.set_routes(json!([{"path": "/{*rest}", "service": "socket"}]));
    gateway.wait_for("/other").await;

    let mut stream = TcpStream::connect(gateway.address()).await.unwrap();
    let handshake = "GET /socket HTTP/1.1\r\nhost: localhost\r\norigin: http://localhost\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\
        sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    stream.write_all(handshake.as_bytes()).await.unwrap();

    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }

    let head = String::from_utf8(head).unwrap();
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");

    for text in ["hi", "yo"] {
        // A text of two bytes: clients mask theirs, here with zeros.
        let sent = [&[0x81, 0x82, 0, 0, 0, 0][..], text.as_bytes()].concat();
        stream.write_all(&sent).await.unwrap();
        let mut received = [0; 4];
        stream.read_exact(&mut received).await.unwrap();
        assert_eq!(received, *[&[0x81, 2][..], text.as_bytes()].concat());
    }
}

#[tokio::test]
async fn get_requests_of_unknown_length_keep_their_body() {
    let gateway = start_with_short_timeout().await;
    let _service = gateway.service(("echo", ""), echo()).await;
    gateway.set_routes(json!([{"path": "/{*rest}", "service": "echo"}]));
    gateway.wait_for("/other").await;
    let mut stream = TcpStream::connect(gateway.address()).await.unwrap();
    let request = "GET /search HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n\
        5\r\nhello\r\n0\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.contains(r#""body":"hello""#), "{response}");
}

#[tokio::test]
async fn grpc_calls_and_streams_are_passed_on() {
    let gateway = start_with_short_timeout().await;
    let upstream = TestGateway::start().await;
    let address = upstream.user_address;
    let _user = gateway.register(Scheme::Grpc, address, ("user", "")).await;

    gateway.set_routes(json!([
        {"path": "/example.UserService/{method}", "service": "user"},
        {"path": "/grpc.health.v1.Health/{*method}", "service": "user"},
    ]));

    let channel = channel(gateway.address());
    let mut users = UserServiceClient::new(channel.clone());
    let status = framework::wait_until("the service is discovered", STEP_TIMEOUT, async || {
        let request = UserRequest {
            user_id: "7".to_owned(),
        };
        let status = users.get_user(request).await.unwrap_err();
        (status.code() != Code::Unavailable).then_some(status)
    })
    .await
    .unwrap();

    // The details are in the trailers.
    let error = Error::from(status);
    assert_eq!((error.code(), error.reason()), (404, "USER_NOT_FOUND"));

    let mut health = HealthClient::new(channel.clone());
    let watch = health.watch(HealthCheckRequest::default()).await;
    let mut statuses = watch.unwrap().into_inner();
    let first = statuses.message().await.unwrap().unwrap();
    assert_eq!(first.status(), ServingStatus::Serving);

    gateway.set_routes(json!([]));
    let status = users.get_user(UserRequest::default()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
}

#[tokio::test]
async fn grpc_stream_of_a_service_that_dies_ends_as_unavailable() {
    let gateway = TestGateway::start().await;
    let upstream = TestGateway::start().await;
    let service = upstream.user_address;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let connection = tokio::spawn(async move {
        let (mut from, _) = listener.accept().await.unwrap();
        let mut to = TcpStream::connect(service).await.unwrap();
        tokio::io::copy_bidirectional(&mut from, &mut to).await
    });
    gateway.set_routes(json!([{"path": "/grpc.health.v1.Health/Watch", "url": url}]));

    let mut health = HealthClient::new(channel(gateway.address()));
    let watch = health.watch(HealthCheckRequest::default()).await;
    let mut statuses = watch.unwrap().into_inner();
    statuses.message().await.unwrap().unwrap();
    connection.abort();

    let status = statuses.message().await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(!status.message().contains("127.0.0.1"), "{status}");
    assert_eq!(Error::from(status).reason(), "UPSTREAM_UNAVAILABLE");

    let metrics = gateway.metrics();
    assert!(
        metrics.contains(r#"Health/Watch",status="503"} 1"#),
        "{metrics}"
    );
}

#[tokio::test]
async fn failures_of_a_service_have_their_own_reasons() {
    let gateway = TestGateway::start().await;
    let (sender, mut begun) = mpsc::channel(1);
    let slow = Router::new()
        .route("/", get(async || "fine"))
        .route("/missing", get(async || (StatusCode::NOT_FOUND, "none")))
        .route("/never", get(async || std::future::pending::<()>().await))
        .route(
            "/hang",
            post(async move || {
                sender.send(()).await.unwrap();
                std::future::pending::<()>().await;
            }),
        );
    let mut slow = gateway.service(("slow", ""), slow).await;
    let nonsense = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", nonsense.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = nonsense.accept().await {
            let mut request = [0; 1024];
            let _received = stream.read(&mut request).await;
            let _sent = stream.write_all(b"nonsense\r\n\r\n").await;
        }
    });
    gateway.set_routes(json!([
        {"path": "/late", "service": "slow", "rewrite": "/never", "timeout": "50ms"},
        {"path": "/slow/{*path}", "service": "slow", "rewrite": "/{path}"},
        {"path": "/nobody", "service": "nobody"},
        {"path": "/nonsense", "url": url},
    ]));
    gateway.wait_for("/slow").await;
    let mut client = gateway.client().await;
    for (path, status, reason) in [
        ("/nobody", 503, "NO_INSTANCE"),
        ("/late", 504, "DEADLINE_EXCEEDED"),
        ("/nonsense", 502, "BAD_UPSTREAM_RESPONSE"),
    ] {
        let response = client.call("GET", path, None).await;
        let found = (response.status, response.reason());
        assert_eq!(found, (status, reason.to_owned()), "{path}");
    }
    // Errors of the service itself are not changed.
    let missing = client.call("GET", "/slow/missing", None).await;
    assert_eq!((missing.status, missing.body.as_str()), (404, "none"));
    let metrics = gateway.metrics();
    assert!(metrics.contains("route=\"/slow/{*path}\""), "{metrics}");

    let hanging = client.request("POST", "/slow/hang", &[], "");
    let hanging = tokio::spawn(async move { client.try_send(hanging).await });
    begun.recv().await.unwrap();
    slow.kill();
    let response = hanging.await.unwrap().unwrap();
    let found = (response.status, response.reason());
    assert_eq!(found, (503, "UPSTREAM_UNAVAILABLE".to_owned()));
    let mut client = gateway.client().await;
    let response = client.call("GET", "/slow", None).await;
    assert_eq!(response.status, 503, "{response:?}");
}

#[tokio::test]
async fn a_response_that_the_service_does_not_complete_counts_as_failed() {
    let gateway = TestGateway::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());

    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 4096];
            let _received = stream.read(&mut request).await;
            let incomplete = b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhello";
            let _sent = stream.write_all(incomplete).await;
        }
    });
    gateway.set_routes(json!([{"path": "/file", "url": url}]));

    let mut client = gateway.client().await;
    let request = client.request("GET", "/file", &[], "");
    assert!(client.try_send(request).await.is_err());

    let metrics = gateway.metrics();
    let failed = r#"route="/file",status="500"} 1"#;
    assert!(metrics.contains(failed), "{metrics}");
}

#[tokio::test]
async fn a_route_can_allow_larger_bodies() {
    let gateway = TestGateway::start().await;
    let _echo = gateway.service(("echo", ""), echo()).await;
    let body = "x".repeat(2 << 20);
    gateway.set_routes(json!([
        {"path": "/files/{name}", "service": "echo", "body-bytes-max": body.len()},
    ]));
    gateway.wait_for("/files/a").await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let response = client.call_with("PUT", "/files/a", &[], &body).await;
        assert_eq!(response.status, 200);
        assert!(response.json()["body"] == body.as_str());
    }
}
