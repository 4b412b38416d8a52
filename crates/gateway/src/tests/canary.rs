//! Canary releases through the `services` of a route.

use std::collections::BTreeSet;

use axum::Router;
use framework::wait_until;
use serde_json::{Value, json};

use super::fixture::{STEP_TIMEOUT, TestGateway};

/// The number of requests that show which instances are in use.
const REQUESTS: usize = 60;

/// A service that answers with a text and the body of the request.
fn answering(text: &'static str) -> Router {
    Router::new().fallback(async move |body: String| format!("{text}{body}"))
}

fn set_services(gateway: &TestGateway, services: Value) {
    gateway.set_routes(json!([{"path": "/shop", "services": services}]));
}

/// The instances that answer. No request may fail or lose its body.
async fn used(gateway: &TestGateway) -> Vec<String> {
    let mut client = gateway.client().await;
    let mut used = BTreeSet::new();
    for method in ["POST", "PUT"].into_iter().cycle().take(REQUESTS) {
        let headers = [("content-type", "text/plain")];
        let response = client.call_with(method, "/shop", &headers, "!").await;
        assert_eq!(response.status, 200, "{response:?}");
        used.insert(response.body.strip_suffix('!').unwrap().to_owned());
    }
    used.into_iter().collect()
}

/// Moves the requests to the canary, and then ends it. `canary` is its entry without a weight.
async fn release(canary: Value, service: &str) {
    let gateway = TestGateway::start().await;
    let set_percent = |percent: u32| {
        let mut canary = canary.clone();
        canary["weight"] = percent.into();
        set_services(
            &gateway,
            json!([{"name": "shop", "weight": 100 - percent}, canary]),
        );
    };
    let _stable = gateway.service(("shop", ""), answering("stable")).await;
    set_percent(50);
    gateway.wait_for("/shop").await;
    assert_eq!(used(&gateway).await, ["stable"]);

    let mut running = gateway
        .service((service, "canary"), answering("canary"))
        .await;
    let both = async || (used(&gateway).await == ["canary", "stable"]).then_some(());
    wait_until("the canary gets requests", STEP_TIMEOUT, both)
        .await
        .unwrap();
    set_percent(0);
    assert_eq!(used(&gateway).await, ["stable"]);
    set_percent(100);
    assert_eq!(used(&gateway).await, ["canary"]);

    running.kill();
    // A write that is sent while the connection breaks has an unknown outcome, and must fail.
    let mut client = gateway.client().await;
    wait_until("the canary has ended", STEP_TIMEOUT, async || {
        let response = client.call("GET", "/shop", None).await;
        assert_eq!(response.status, 200, "{response:?}");
        (response.body == "stable").then_some(())
    })
    .await
    .unwrap();
    assert_eq!(used(&gateway).await, ["stable"]);
    drop(running);
    set_percent(50);
    assert_eq!(used(&gateway).await, ["stable"]);
}

#[tokio::test]
async fn canary_with_a_label_ends_without_a_failed_request() {
    release(
        json!({"name": "shop", "labels": {"track": "canary"}}),
        "shop",
    )
    .await;
}

#[tokio::test]
async fn canary_with_a_name_of_its_own_ends_without_a_failed_request() {
    release(json!({"name": "shop-next"}), "shop-next").await;
}

#[tokio::test]
async fn route_uses_only_the_instances_that_it_selects() {
    let gateway = TestGateway::start().await;
    let _stable = gateway.service(("shop", ""), answering("stable")).await;
    set_services(&gateway, json!(["shop", "Order.Rpc", "shop/order"]));
    gateway.wait_for("/shop").await;
    set_services(
        &gateway,
        json!([{"name": "shop", "labels": {"track": "canary"}}]),
    );
    let response = gateway.client().await.call("GET", "/shop", None).await;
    assert_eq!(response.reason(), "NO_INSTANCE");
}
