//! What clients and web pages cannot do through Catena.

use serde_json::json;

use super::gateways::{Gateways, Request};

#[tokio::test]
async fn clients_cannot_set_reserved_metadata() {
    let Some(gateways) = Gateways::start().await else {
        return;
    };

    let names = [
        "grpc-metadata-x-user-id",
        "grpc-metadata-x_user_id",
        "grpc-metadata-authorization",
        "grpc-metadata-tracestate",
        "grpc-metadata-x-trace-id",
        "grpc-metadata-x-forwarded-for",
        "grpc-metadata-x-forwarded-proto",
        "grpc-metadata-x-real-ip",
        "grpc-metadata-forwarded",
        "grpc-metadata-grpc-timeout",
        "grpc-metadata-grpc-encoding",
        "grpc-metadata-grpcgateway-origin",
        "grpc-metadata-content-length",
        "grpc-metadata-connection",
        "grpc-metadata-idempotency-key",
    ];

    let request = Request::new("GET", "/v1/metadata").header("grpc-metadata-tenant", "7");
    let request = names
        .iter()
        .fold(request, |request, name| request.header(name, "forged"));
    let response = gateways.send_to_catena(&request).await;
    assert_eq!(response.json()["data"]["tenant"], json!(["7"]));
    assert!(!response.body.contains("forged"), "{response:?}");
}

#[tokio::test]
async fn only_programs_and_own_pages_can_write_without_json() {
    let Some(gateways) = Gateways::start().await else {
        return;
    };

    for request in [
        Request::new("POST", "/v1/values/a:cancel"),
        Request::new("POST", "/v1/values").body("application/x-www-form-urlencoded", ""),
        Request::new("POST", "/v1/upload").body("text/plain", "a"),
    ] {
        assert_eq!(gateways.send_to_catena(&request).await.status, 200);
        for (origin, status) in [
            ("http://localhost", 200),
            ("http://other.example", 403),
            ("null", 403),
        ] {
            let request = request.clone().header("origin", origin);
            let response = gateways.send_to_catena(&request).await;
            assert_eq!(response.status, status, "{request:?}");
        }
    }
}

#[tokio::test]
async fn requests_that_cannot_arrive_whole_are_refused() {
    let Some(gateways) = Gateways::start().await else {
        return;
    };

    let upload = |content_type| Request::new("POST", "/v1/upload").body(content_type, "a");
    let leaves = (0..100).map(|index| (index.to_string(), json!(0)));
    let long_paths = json!({"object": {"k".repeat(20_000): serde_json::Map::from_iter(leaves)}});
    for (request, status) in [
        (upload("text/plain").header("content-encoding", "br"), 415),
        (
            Request::new("PATCH", "/v1/resources").json(long_paths.to_string()),
            413,
        ),
    ] {
        assert_eq!(gateways.send_to_catena(&request).await.status, status);
    }

    let grpc = gateways.send_to_catena(&upload("application/grpc")).await;
    assert_eq!(grpc.headers["grpc-status"], "3");
}
