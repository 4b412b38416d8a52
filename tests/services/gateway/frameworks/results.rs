//! Errors, health checks and tokens of real frameworks.

use std::time::Duration;

use catena_registry::{Endpoint, Scheme, health::check_once};
use serde_json::json;

use super::peers::Peers;
use crate::fixture::TestGateway;

#[tokio::test]
async fn codes_of_the_application_reach_the_client_and_internal_texts_do_not() {
    let Some(peers) = Peers::start().await else {
        return;
    };

    let mut client = peers.gateway.client().await;
    for (path, failure, status, code) in [
        ("/tasks", "12007", 400, 12007),
        ("/tasks", "404", 404, 404),
        ("/tasks", "5", 404, 404),
        ("/tasks", "500", 500, 500),
        ("/tasks", "13", 500, 500),
        ("/tasks", "plainly", 500, 500),
        ("/kitex", "4040001", 400, 4_040_001),
        ("/kitex", "plainly", 500, 500),
        ("/plain", "12007", 500, 500),
    ] {
        let response = client
            .call("GET", &format!("{path}?title=fail+{failure}"), None)
            .await;
        assert_eq!(response.status, status, "{path} {failure}");
        assert_eq!(response.json()["code"], code, "{path} {failure}");
        assert_eq!(
            format!("{response:?}").contains("own text"),
            status < 500,
            "{response:?}"
        );
    }
}

/// I8
#[tokio::test]
async fn refusals_of_an_application_open_no_breaker() {
    let Some(peers) = Peers::start().await else {
        return;
    };

    let mut client = peers.gateway.client().await;
    for target in [
        "/kitex?title=fail+40401",
        "/kitex?title=fail+plainly",
        "/tasks?title=fail+12007",
        "/tasks?title=fail+8",
    ] {
        for _ in 0..200 {
            let response = client.call("GET", target, None).await;
            assert_ne!(response.status, 503, "{target}: {response:?}");
        }
    }
    let good = client.call("GET", "/kitex?user_id=7", None).await;
    assert_eq!(good.json()["data"]["user_id"], 7);
}

/// I1
#[tokio::test]
async fn frameworks_without_a_health_service_are_healthy() {
    let Some(peers) = Peers::start().await else {
        return;
    };

    for (scheme, address) in [
        (Scheme::Http, peers.gin),
        (Scheme::Grpc, peers.grpc),
        (Scheme::Grpc, peers.kitex),
    ] {
        let endpoint = Endpoint::at(scheme, &address.to_string()).unwrap();
        assert_eq!(
            check_once(&endpoint, None, Duration::from_secs(60)).await,
            Ok(())
        );
    }
}

#[tokio::test]
async fn secret_verifies_the_tokens_of_golang_jwt_with_its_own_algorithm() {
    const ALGORITHMS: [&str; 3] = ["HS256", "HS384", "HS512"];
    let Some(peers) = Peers::start().await else {
        return;
    };

    let gateway = TestGateway::with_authentication().await;
    let authenticator = gateway.app.authenticator().unwrap();
    for configured in ALGORITHMS {
        let key = json!({"id": "1", "algorithm": configured, "key": "tea", "allow-short": true});
        let settings = json!({"issuers": [{"issuer": "todo", "application": true, "keys": [key]}]});
        authenticator.apply(serde_json::from_value(settings).unwrap());

        for used in ALGORITHMS {
            let token = peers
                .ask(&format!("/token?algorithm={used}&secret=tea"))
                .await;
            assert_eq!(
                authenticator.verify(&token).await.is_ok(),
                used == configured,
                "{used}"
            );
        }
    }
}
