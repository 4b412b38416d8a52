//! Limits of the responses that are open at the same time.

use std::convert::Infallible;

use axum::{Router, body::Body, extract::WebSocketUpgrade, routing::get};
use framework::wait_until;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    fixture::{STEP_TIMEOUT, TestGateway},
    holes::remarks,
};

/// A service whose event streams and WebSockets stay open until the client leaves.
fn service() -> Router {
    let events = async || {
        let first = stream::iter([Ok::<_, Infallible>("data: 1\n\n")]);
        Body::from_stream(first.chain(stream::pending()))
    };
    let socket = async |upgrade: WebSocketUpgrade| {
        upgrade.on_upgrade(async |mut socket| while let Some(Ok(_)) = socket.recv().await {})
    };
    Router::new()
        .route("/events", get(events))
        .route("/socket", get(socket))
        .route("/short", get(async || "done"))
}

fn policies(limits: &Value) -> Value {
    json!({"paths": [{"path": "/{*rest}", "open-responses": limits}]})
}

/// Returns the status, and the connection that keeps the response open.
async fn open(gateway: &TestGateway, path: &str, key: &str) -> (String, TcpStream) {
    let upgrade = if path == "/socket" {
        "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: a\r\n"
    } else {
        ""
    };
    let request =
        format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nx-key: {key}\r\n{upgrade}\r\n");
    let mut stream = TcpStream::connect(gateway.address()).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut start = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut start).await.unwrap();
    let status = String::from_utf8_lossy(&start["HTTP/1.1 ".len()..]);
    (status.into_owned(), stream)
}

/// G15.
#[tokio::test]
async fn streams_and_websockets_count_until_their_clients_leave() {
    for (path, accepted) in [("/events", "200"), ("/socket", "101")] {
        let gateway = TestGateway::start().await;
        let _service = gateway.service(("model", ""), service()).await;
        let routes = json!([{"path": "/{*rest}", "service": "model"}]);
        gateway.set_routes(routes.clone());
        gateway.wait_for("/short").await;
        let limits = |in_all: u32| json!([{"max": in_all, "by": "route"}, {"max": 1, "by": {"header": "x-key"}}]);
        gateway.set_routes_and_policies(routes.clone(), policies(&limits(2)));

        let (status, of_ann) = open(&gateway, path, "ann").await;
        assert_eq!(status, accepted);
        assert_eq!(open(&gateway, path, "ann").await.0, "429");
        // Ann's refused request has left the second place free.
        let (status, _of_bob) = open(&gateway, path, "bob").await;
        assert_eq!(status, accepted);
        assert_eq!(open(&gateway, path, "cy").await.0, "429");

        // The open responses still count under a new maximum.
        gateway.set_routes_and_policies(routes, policies(&limits(3)));
        let (status, _of_cy) = open(&gateway, path, "cy").await;
        assert_eq!(status, accepted);
        assert_eq!(open(&gateway, path, "dan").await.0, "429");

        drop(of_ann);
        let is_admitted = async || (open(&gateway, path, "ann").await.0 == accepted).then_some(());
        let admitted = wait_until("Ann has a place again", STEP_TIMEOUT, is_admitted);
        admitted.await.unwrap();
    }
}

#[tokio::test]
async fn a_client_that_sends_one_request_at_a_time_is_never_refused() {
    let gateway = TestGateway::start().await;
    let _service = gateway.service(("model", ""), service()).await;
    let routes = json!([{"path": "/{*rest}", "service": "model"}]);
    gateway.set_routes_and_policies(routes, policies(&json!([{"max": 1, "by": "address"}])));
    gateway.wait_for("/short").await;

    for path in ["/short", "/missing"].repeat(50) {
        let response = gateway.client().await.call("GET", path, None).await;
        assert_ne!(response.status, 429, "{path}");
    }
}

#[test]
fn a_policy_inside_must_say_what_becomes_of_the_limit() {
    let limit = json!([{"max": 2, "by": "address"}]);
    for (inner, remedy) in [
        (
            json!({"path": "/v1/a/**", "limits": ["1/s"]}),
            Some("repeat its `open-responses`"),
        ),
        (
            json!({"path": "/v1/a/**", "limits": []}),
            Some("repeat its `open-responses`"),
        ),
        (
            json!({"path": "/v1/a/**", "open-responses": []}),
            Some("repeat its `limits`"),
        ),
        (
            json!({"path": "/v1/a/**", "limits": [], "open-responses": []}),
            None,
        ),
        (
            json!({"path": "/v1/a/**", "limits": ["1/s"], "open-responses": limit}),
            None,
        ),
    ] {
        let outer = json!({"path": "/v1/{*rest}", "limits": ["9/s"], "open-responses": limit});
        let document = json!({
            "routes": [{"path": "/v1/{*rest}", "service": "model"}],
            "policies": {"paths": [outer, inner]},
        });
        let found = remarks(&serde_json::from_value(document).unwrap(), &json!([])).concat();
        match remedy {
            Some(remedy) => assert!(found.contains(remedy), "{inner}: {found}"),
            None => assert_eq!(found, "", "{inner}"),
        }
    }
}
