//! Slow clients and failing routes harm no others.

use std::sync::Arc;

use axum::{Router, http::StatusCode, routing::get};
use catena_util::task::spawn;
use serde_json::json;
use tokio::sync::Semaphore;

use super::fixture::{STEP_TIMEOUT, TestGateway, echo_service::Message, http_client::Version};

/// G11.
#[tokio::test]
async fn waiting_requests_leave_room_for_others() {
    const WAITING: u32 = 300;
    let gateway = TestGateway::start().await;
    let arrived = Arc::new(Semaphore::new(0));
    let released = Arc::new(Semaphore::new(0));
    let wait = {
        let (arrived, released) = (arrived.clone(), released.clone());
        async move || {
            arrived.add_permits(1);
            let _passed = released.acquire().await;
        }
    };
    let router = Router::new()
        .route("/completions", get(wait))
        .route("/models", get(async || "all"));
    let _service = gateway.service(("model", ""), router).await;
    gateway.set_routes(json!([{"path": "/{*rest}", "service": "model"}]));
    gateway.wait_for("/models").await;

    let address = gateway.address();
    let send =
        move |line| async move { Message::new(line, &[]).send(Version::Http1, address).await };
    let waiting: Vec<_> = (0..WAITING)
        .map(|_| spawn(send("GET /completions")))
        .collect();
    let all = tokio::time::timeout(STEP_TIMEOUT, arrived.acquire_many(WAITING)).await;
    assert!(all.is_ok(), "the service has not got all requests");
    assert_eq!(send("GET /models").await.line, "200");

    released.add_permits(1);
    for request in waiting {
        assert_eq!(request.await.unwrap().line, "200");
    }
}

/// G12.
#[tokio::test]
async fn failing_path_leaves_the_other_paths_of_a_catch_all_route_open() {
    let gateway = TestGateway::start().await;
    let router = Router::new()
        .route("/reports", get(async || StatusCode::SERVICE_UNAVAILABLE))
        .route("/cart", get(async || "full"));
    let _service = gateway.service(("shop", ""), router).await;
    gateway.set_routes(json!([{"path": "/{*rest}", "service": "shop"}]));
    gateway.wait_for("/cart").await;

    let mut client = gateway.client().await;
    for _ in 0..30 {
        for _ in 0..4 {
            assert_eq!(client.call("GET", "/reports", None).await.status, 503);
        }
        assert_eq!(client.call("GET", "/cart", None).await.body, "full");
    }
}

/// G12.
#[tokio::test]
async fn failing_route_leaves_the_other_routes_of_its_upstream_open() {
    for instances in [1, 3] {
        let gateway = TestGateway::start().await;
        let router = Router::new()
            .route("/reports", get(async || StatusCode::SERVICE_UNAVAILABLE))
            .route(
                "/export",
                get(async || (StatusCode::SERVICE_UNAVAILABLE, [("retry-after", "60")])),
            )
            .route("/cart", get(async || "full"));
        let mut services = Vec::new();
        for _ in 0..instances {
            services.push(gateway.service(("shop", ""), router.clone()).await);
        }
        let routes =
            ["/reports", "/export", "/cart"].map(|path| json!({"path": path, "service": "shop"}));
        gateway.set_routes(json!(routes));
        gateway.wait_for("/cart").await;

        let mut client = gateway.client().await;
        let mut refusals = 0;
        for _ in 0..60 {
            for path in ["/reports", "/export"] {
                let failed = client.call("GET", path, None).await;
                // The service's own responses have no body.
                refusals += usize::from(!failed.body.is_empty());
            }
            let cart = client.call("GET", "/cart", None).await;
            assert_eq!(cart.status, 200, "{instances} instances: {:?}", cart.body);
        }
        assert!(refusals > 0, "the breakers have stayed closed");
    }
}
