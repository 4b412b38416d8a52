//! The gateway calls a gRPC service without reflection, with the help of a descriptor set.

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_registry::Scheme;
use serde_json::json;
use tonic::service::Routes;

use super::fixture::{TestGateway, grpc_server};

#[tokio::test]
async fn service_without_reflection_needs_a_descriptor_set() {
    let gateway = TestGateway::start().await;
    let (_reporter, health) = tonic_health::server::health_reporter();
    let address = grpc_server::start(Routes::new(health)).await;
    let _health = gateway
        .register(Scheme::Grpc, address, ("health", ""))
        .await;
    let routes = json!([
        {"path": "/health", "service": "health", "grpc": "grpc.health.v1.Health/Check"},
    ]);
    gateway.set_routes(routes.clone());
    gateway.wait_for("/health").await;
    let mut client = gateway.client().await;
    let unknown = client.call("GET", "/health", None).await;
    let found = (unknown.status, unknown.reason());
    assert_eq!(found, (501, "UNKNOWN_METHOD".to_owned()));

    let set = BASE64_STANDARD.encode(tonic_health::pb::FILE_DESCRIPTOR_SET);
    gateway.configure(json!({"routes": routes, "descriptor-sets": {"health": set}}));
    let response = client.call("GET", "/health", None).await;
    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(response.json()["data"], json!({"status": "SERVING"}));
}
