//! Deadlines of requests, from the gateway to the database.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use axum::{Router, body::Body};
use catena_api::example::{UserRequest, user_service_client::UserServiceClient};
use catena_app::ProcessState;
use catena_gateway::ServiceRoutes;
use catena_middleware::{
    Error, Health, Outbound, RouteLimits, chain::ChainService, observe::RequestMetrics,
};
use catena_services::user::{
    UserModule,
    rest::{self, UserClient},
};
use catena_telemetry::metrics::Registry;
use framework::wait_until;
use http_body_util::BodyExt;
use hyper::{HeaderMap, Request, header::HeaderValue};
use serde_json::json;
use sqlx::{Connection, SqliteConnection};
use tonic::{Code, Status};
use tower::{ServiceExt, service_fn};

use crate::fixture::{
    Options, TestGateway, Transport,
    http_client::{Client, Version},
};

/// The timeout that the client sends.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(300);

/// Timeout of requests that must not be late, and time limit for waits.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// `CreateUserRequest{name: "a", email: "a@b.c"}` as a gRPC message.
const CREATE_USER: &str = "\0\0\0\0\n\n\u{1}a\u{12}\u{5}a@b.c";

/// Takes SQLite's only write lock on another connection.
async fn lock(gateway: &TestGateway) -> SqliteConnection {
    let url = format!(
        "sqlite:{}",
        gateway.directory.path().join("users.db").display()
    );
    let mut other = SqliteConnection::connect(&url).await.unwrap();
    sqlx::query("BEGIN IMMEDIATE")
        .execute(&mut other)
        .await
        .unwrap();
    other
}

async fn unlock(mut other: SqliteConnection) {
    sqlx::query("ROLLBACK").execute(&mut other).await.unwrap();
}

/// Repeats a request until its status is one of `wanted`. On a busy disk a request may time out,
/// which is not what is tested.
async fn retry_until(client: &mut Client, (method, body): (&str, Option<&str>), wanted: &[u16]) {
    let path = if method == "GET" { "/user/7" } else { "/users" };
    wait_until("the database answers in time", LONG_TIMEOUT, async || {
        let answer = client.call(method, path, body).await;
        let late = matches!(answer.status, 503 | 504);
        assert!(late || wanted.contains(&answer.status), "{answer:?}");
        (!late).then_some(())
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn blocked_write_ends_at_its_deadline() {
    for transport in [Transport::Local, Transport::Channel] {
        let gateway = TestGateway::start_with(Options {
            transport,
            ..Options::default()
        })
        .await;
        let other = lock(&gateway).await;

        let mut client = Client::connect(Version::Http1, gateway.address()).await;
        let body = json!({"name": "a", "email": "a@b.c"}).to_string();
        let timeout = CLIENT_TIMEOUT.as_millis().to_string();
        let headers = [
            ("content-type", "application/json"),
            ("x-request-timeout-ms", timeout.as_str()),
        ];

        let start = Instant::now();
        let late = client.call_with("POST", "/users", &headers, &body).await;
        assert_eq!(
            (late.status, late.reason().as_str()),
            (504, "DEADLINE_EXCEEDED")
        );
        assert!(start.elapsed() >= CLIENT_TIMEOUT / 2);

        // SQLite's readers do not wait for a writer.
        retry_until(&mut client, ("GET", None), &[404]).await;
        unlock(other).await;

        // The connection that writes is free again. The late write may or may not have been
        // applied.
        retry_until(&mut client, ("POST", Some(&body)), &[201, 409]).await;
    }
}

#[tokio::test]
async fn late_grpc_call_returns_deadline_exceeded() {
    let gateway = TestGateway::start().await;
    let other = lock(&gateway).await;

    // A plain HTTP/2 client, because tonic's channel has a timeout of its own and would return
    // `Cancelled`.
    let mut client = Client::connect(Version::Http2, gateway.user_address).await;
    let create = "/catena.user.v1.Users/Create";
    let headers = [
        ("content-type", "application/grpc"),
        ("te", "trailers"),
        ("grpc-timeout", "300m"),
    ];

    let late = client
        .call_with("POST", create, &headers, CREATE_USER)
        .await;
    assert_eq!(
        (late.status, &late.headers["grpc-status"]),
        (200, &HeaderValue::from(4))
    );

    let headers = [
        ("content-type", "application/grpc"),
        ("te", "trailers"),
        ("grpc-timeout", "0m"),
    ];

    let expired = client
        .call_with("POST", create, &headers, CREATE_USER)
        .await;
    assert_eq!(
        (expired.status, &expired.headers["grpc-status"]),
        (200, &HeaderValue::from(4))
    );
    unlock(other).await;
}

#[tokio::test]
async fn malformed_timeout_is_refused() {
    let gateway = TestGateway::start().await;
    let mut client = UserServiceClient::new(gateway.user_channel());
    for text in ["soon", "5", "123456789S", "-1S"] {
        let mut request = tonic::Request::new(UserRequest {
            user_id: "1".to_owned(),
        });
        request
            .metadata_mut()
            .insert("grpc-timeout", text.parse().unwrap());
        let status = client.get_user(request).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{text}");
        assert_eq!(Error::from(status).reason(), "DEADLINE_MALFORMED", "{text}");
    }
}

/// A gateway whose user service only records the headers of the call.
fn gateway_recording(recorded: Arc<Mutex<Option<HeaderMap>>>) -> ChainService<Router> {
    let service = service_fn(move |request: Request<tonic::body::Body>| {
        *recorded.lock().unwrap() = Some(request.headers().clone());
        async {
            Ok::<_, std::convert::Infallible>(
                Status::not_found("nobody").into_http::<tonic::body::Body>(),
            )
        }
    });

    let registry = Arc::new(Registry::new().unwrap());
    let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
    let users = UserClient::remote(Outbound::new(LONG_TIMEOUT).transport(service));
    catena_gateway::definition(
        ServiceRoutes::new(&[&UserModule], |_| true),
        rest::router(users),
        None,
    )
    .route_limits(RouteLimits {
        default: Some(LONG_TIMEOUT),
        prefixes: Vec::new(),
    })
    .into_chained(&ProcessState::new(Health::new(), registry, metrics))
    .unwrap()
}

#[tokio::test]
async fn remaining_deadline_trace_and_language_are_forwarded() {
    let recorded = Arc::new(Mutex::new(None));
    let id = "0af7651916cd43dd8448eb211c80319c";
    let request = Request::get("/user/1")
        .header("host", "localhost")
        .header("x-request-timeout-ms", "30000")
        .header("traceparent", format!("00-{id}-b7ad6b7169203331-01"))
        .header("accept-language", "en")
        .body(Body::empty());

    let response = gateway_recording(recorded.clone())
        .oneshot(request.unwrap())
        .await
        .unwrap();
    assert_eq!(response.status(), 404);
    response.into_body().collect().await.unwrap();

    let headers = recorded.lock().unwrap().take().unwrap();
    let timeout = headers["grpc-timeout"].to_str().unwrap();
    let micros: u64 = timeout.strip_suffix('u').unwrap().parse().unwrap();
    assert!((1..=29_995_000).contains(&micros), "{timeout}");

    let parent = headers["traceparent"].to_str().unwrap();
    assert!(
        parent.contains(id) && !parent.contains("b7ad6b7169203331"),
        "{parent}"
    );
    assert_eq!(headers["accept-language"], "en");
}
