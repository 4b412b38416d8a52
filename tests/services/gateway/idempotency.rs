//! Requests that are sent again with the same `Idempotency-Key`.

use futures_util::future::join_all;
use serde_json::json;

use crate::fixture::{
    TestGateway,
    http_client::{Client, Response, VERSIONS, Version},
};

/// The number of concurrent requests with one key.
const CONCURRENT: usize = 10;

async fn create(client: &mut Client, key: &str, name: &str) -> Response {
    let headers = [
        ("content-type", "application/json"),
        ("idempotency-key", key),
    ];
    let body = json!({"name": name, "email": format!("{name}@example.com")}).to_string();
    client.call_with("POST", "/users", &headers, &body).await
}

fn is_replayed(response: &Response) -> bool {
    response.headers.contains_key("idempotency-replayed")
}

#[tokio::test]
async fn a_repeated_request_gets_the_stored_response() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let (key, name) = (format!("{version:?}"), format!("alice{version:?}"));
        let first = create(&mut client, &key, &name).await;
        assert_eq!((first.status, is_replayed(&first)), (201, false));
        let second = create(&mut client, &key, &name).await;
        assert_eq!((second.status, is_replayed(&second)), (201, true));
        assert_eq!(second.body, first.body);
        assert_eq!(second.headers["location"], first.headers["location"]);

        let other = create(&mut client, &key, "bob").await;
        assert_eq!(
            (other.status, other.reason().as_str()),
            (422, "IDEMPOTENCY_KEY_REUSED")
        );
        // With another key, the request is executed again. Errors are stored too.
        for is_repeated in [false, true] {
            let taken = create(&mut client, &format!("other {key}"), &name).await;
            assert_eq!((taken.status, is_replayed(&taken)), (409, is_repeated));
            assert_eq!(taken.reason(), "USER_ALREADY_EXISTS");
        }
        let invalid = create(&mut client, &"a".repeat(256), &name).await;
        assert_eq!(invalid.details()[0].0, "idempotency-key");
    }
}

#[tokio::test]
async fn concurrent_requests_with_one_key_are_executed_once() {
    let gateway = TestGateway::start().await;
    let address = gateway.address();
    let responses = join_all((0..CONCURRENT).map(|_| async move {
        let mut client = Client::connect(Version::Http1, address).await;
        create(&mut client, "one", "alice").await
    }));
    let responses = responses.await;
    let executed = responses
        .iter()
        .filter(|response| response.status == 201 && !is_replayed(response));
    assert_eq!(executed.count(), 1);

    for response in &responses {
        let is_running = || response.reason() == "IDEMPOTENCY_KEY_IN_USE";
        assert!(response.status == 201 || is_running(), "{response:?}");
    }
}

#[tokio::test]
async fn each_user_has_keys_of_their_own() {
    let gateway = TestGateway::with_authentication().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    for name in ["alice", "bob"] {
        let token = gateway.log_in(name, &[]).await;
        for is_repeated in [false, true] {
            let headers = [
                ("content-type", "application/json"),
                ("idempotency-key", "one"),
                ("authorization", token.as_str()),
            ];
            let body = json!({"name": name, "email": format!("{name}@example.com")}).to_string();
            let response = client.call_with("POST", "/users", &headers, &body).await;
            assert_eq!(
                (response.status, is_replayed(&response)),
                (201, is_repeated)
            );
        }
    }
}
