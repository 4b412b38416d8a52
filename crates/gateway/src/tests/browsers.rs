//! What web pages of other sites may do.

use serde_json::json;

use super::fixture::{
    TestGateway,
    http_client::{Client, Response, VERSIONS, Version},
};

const LISTED: &str = "https://shop.example.com";
const OTHER: &str = "https://evil.example";

/// The origin whose pages may read the response.
fn allowed_origin(response: &Response) -> Option<&str> {
    let origin = response.headers.get("access-control-allow-origin");
    origin.map(|origin| origin.to_str().unwrap())
}

async fn preflight(client: &mut Client, origin: &str) -> Response {
    let headers = [
        ("origin", origin),
        ("access-control-request-method", "PUT"),
        ("access-control-request-headers", "content-type"),
    ];
    client.call_with("OPTIONS", "/users/1", &headers, "").await
}

#[tokio::test]
async fn pages_of_listed_origins_may_read_all_responses() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        // CORS is off by default. Browsers take the missing headers for a refusal.
        gateway.set_web(json!({}));
        let response = preflight(&mut client, LISTED).await;
        assert_eq!((response.status, allowed_origin(&response)), (204, None));

        gateway.set_web(json!({"cors": {"origins": ["https://*.example.com"]}}));
        let response = preflight(&mut client, LISTED).await;
        assert_eq!(
            (response.status, allowed_origin(&response)),
            (204, Some(LISTED))
        );
        let methods = &response.headers["access-control-allow-methods"];
        assert!(methods.to_str().unwrap().contains("PUT"), "{methods:?}");
        assert_eq!(
            response.headers["access-control-allow-headers"],
            "content-type"
        );
        // The last request is refused before it reaches a route.
        for (path, timeout, status) in [
            ("/ping", "3000", 200),
            ("/users/abc", "3000", 400),
            ("/nowhere", "3000", 404),
            ("/ping", "0", 504),
        ] {
            let headers = [("origin", LISTED), ("x-request-timeout-ms", timeout)];
            let response = client.call_with("GET", path, &headers, "").await;
            assert_eq!(
                (response.status, allowed_origin(&response)),
                (status, Some(LISTED))
            );
        }
    }
}

#[tokio::test]
async fn pages_of_other_origins_may_read_nothing() {
    let gateway = TestGateway::start().await;
    gateway.set_web(json!({"cors": {"origins": [LISTED]}}));
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let refused = preflight(&mut client, OTHER).await;
        assert_eq!(
            (refused.status, refused.reason().as_str()),
            (403, "ORIGIN_NOT_ALLOWED")
        );
        assert_eq!(allowed_origin(&refused), None);
        for headers in [&[("origin", OTHER)][..], &[]] {
            let response = client.call_with("GET", "/ping", headers, "").await;
            assert_eq!((response.status, allowed_origin(&response)), (200, None));
            assert_eq!(response.headers["vary"], "origin");
        }
    }
}

#[tokio::test]
async fn pages_of_listed_origins_may_open_websockets() {
    let gateway = TestGateway::start().await;
    gateway.set_web(json!({"cors": {"origins": [LISTED]}}));
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    // The path has no WebSocket, so an admitted request gets the normal response.
    for (origin, status) in [(LISTED, 200), (OTHER, 403)] {
        let headers = [
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("origin", origin),
        ];
        let response = client.call_with("GET", "/ping", &headers, "").await;
        assert_eq!(response.status, status, "{response:?}");
    }
}

#[tokio::test]
async fn route_of_the_announced_method_decides_a_preflight() {
    let gateway = TestGateway::start().await;
    let allow_all = async || [("access-control-allow-origin", "*")];
    let _web = gateway
        .service(("web", ""), axum::Router::new().fallback(allow_all))
        .await;
    let _other = gateway
        .service(("other", ""), axum::Router::new().fallback(allow_all))
        .await;

    for (mut route, origin) in [
        (
            json!({"methods": ["PUT"], "service": "task", "grpc": "t.S/Do"}),
            None,
        ),
        (json!({"service": "task", "grpc": "t.S/Do"}), None),
        (json!({"methods": ["PUT"], "service": "other"}), None),
        (
            json!({"methods": ["PUT", "OPTIONS"], "service": "other"}),
            Some("*"),
        ),
        (json!({"methods": ["PUT"], "service": "web"}), Some("*")),
        (
            json!({"methods": ["POST"], "service": "task", "grpc": "t.S/Do"}),
            Some("*"),
        ),
    ] {
        route["path"] = json!("/users/1");
        gateway.set_routes(json!([route, {"path": "/users/{*rest}", "service": "web"}]));
        gateway.wait_for("/users/2").await;

        let response = preflight(&mut gateway.client().await, LISTED).await;
        assert!(response.status < 300, "{route}: {response:?}");
        assert_eq!(allowed_origin(&response), origin, "{route}");
    }
}
