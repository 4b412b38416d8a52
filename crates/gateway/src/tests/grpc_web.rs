//! gRPC-web: web pages call gRPC services behind the gateway.

use axum::http::HeaderMap;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Response, body::Incoming};
use serde_json::json;
use tonic::service::Routes;
use tonic_health::{ServingStatus, server::HealthReporter};

use super::fixture::{
    TestGateway, grpc_server,
    http_client::{Client, VERSIONS, Version},
};

const BINARY: &str = "application/grpc-web+proto";
const TEXT: &str = "application/grpc-web-text+proto";

/// An empty message, which asks for the status of the whole server.
const SERVER: &[u8] = b"\0\0\0\0\0";

/// A message that asks for the status of the service `x`, which the server does not know.
const UNKNOWN: &[u8] = b"\0\0\0\0\x03\x0a\x01x";

/// The messages with the statuses `SERVING` and `NOT_SERVING`.
const SERVING: &[u8] = b"\0\0\0\0\x02\x08\x01";
const NOT_SERVING: &[u8] = b"\0\0\0\0\x02\x08\x02";

/// A gateway with a route to a health service, which is the only service of its server.
async fn start() -> (TestGateway, HealthReporter) {
    let gateway = TestGateway::start().await;
    let (reporter, health) = tonic_health::server::health_reporter();
    let address = grpc_server::start(Routes::new(health)).await;
    gateway.set_routes(json!([
        {"path": "/grpc.health.v1.Health/{method}", "url": format!("http://{address}")},
    ]));
    (gateway, reporter)
}

/// Calls a method with an encoded body.
async fn call(
    client: &mut Client,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Response<Incoming> {
    let request = client.request("POST", path, headers, "");
    let request = request.map(|_empty| Full::new(body.into()));
    client.begin(request).await.unwrap()
}

async fn body(response: Response<Incoming>) -> Bytes {
    response.into_body().collect().await.unwrap().to_bytes()
}

/// Checks that the bytes are a frame with the trailers of a successful call, and nothing else.
fn assert_ok(frame: &[u8]) {
    let (head, trailers) = frame.split_at(5);
    let length = u32::try_from(trailers.len()).unwrap().to_be_bytes();
    assert_eq!(head, [&[0x80_u8][..], &length].concat());
    let trailers = std::str::from_utf8(trailers).unwrap();
    assert!(trailers.contains("grpc-status:0\r\n"), "{trailers}");
}

/// The gRPC status code in the headers of a response without a message.
fn code(headers: &HeaderMap) -> &str {
    assert_eq!(headers["content-type"], "application/grpc-web");
    headers["grpc-status"].to_str().unwrap()
}

#[tokio::test]
async fn response_has_a_message_and_trailers() {
    let (gateway, _reporter) = start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let path = "/grpc.health.v1.Health/Check";
        let response = call(&mut client, path, &[("content-type", BINARY)], SERVER).await;
        assert_eq!(response.status(), 200);
        let body = body(response).await;
        assert_ok(body.strip_prefix(SERVING).unwrap());
    }
}

#[tokio::test]
async fn base64_is_used_in_both_directions() {
    let (gateway, _reporter) = start().await;
    let headers = [("content-type", TEXT), ("accept", TEXT)];
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let path = "/grpc.health.v1.Health/Check";
        let text = BASE64_STANDARD.encode(SERVER);
        let response = call(&mut client, path, &headers, text).await;
        let content_type = &response.headers()["content-type"];
        assert_eq!(content_type, "application/grpc-web-text");
        // Each part of the response has its own padding.
        let text = body(response).await;
        let groups = text.chunks(4);
        let decoded = groups.flat_map(|group| BASE64_STANDARD.decode(group).unwrap());
        let decoded: Vec<_> = decoded.collect();
        assert_ok(decoded.strip_prefix(SERVING).unwrap());
    }
}

#[tokio::test]
async fn messages_of_a_stream_arrive_one_by_one() {
    let (gateway, mut reporter) = start().await;
    for (version, service) in VERSIONS.into_iter().zip(["a", "b"]) {
        reporter
            .set_service_status(service, ServingStatus::Serving)
            .await;

        let mut client = Client::connect(version, gateway.address()).await;
        let path = "/grpc.health.v1.Health/Watch";
        let request = [&b"\0\0\0\0\x03\x0a\x01"[..], service.as_bytes()].concat();
        let response = call(&mut client, path, &[("content-type", BINARY)], request).await;
        let mut body = response.into_body();
        let first = body.frame().await.unwrap().unwrap();
        assert_eq!(first.into_data().unwrap(), SERVING);

        reporter
            .set_service_status(service, ServingStatus::NotServing)
            .await;
        let second = body.frame().await.unwrap().unwrap();
        assert_eq!(second.into_data().unwrap(), NOT_SERVING);

        // The health service then ends the stream.
        reporter.clear_service_status(service).await;
        assert_ok(&body.collect().await.unwrap().to_bytes());
    }
}

#[tokio::test]
async fn errors_of_service_and_gateway_are_in_the_headers() {
    let (gateway, _reporter) = start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        for (path, expected) in [
            ("/grpc.health.v1.Health/Check", "5"),
            // The gateway has no route for this method.
            ("/shop.Orders/Get", "12"),
        ] {
            let headers = [("content-type", BINARY)];
            let response = call(&mut client, path, &headers, UNKNOWN).await;
            assert_eq!(
                (response.status().as_u16(), code(response.headers())),
                (200, expected)
            );
            assert!(body(response).await.is_empty());
        }
    }
}

#[tokio::test]
async fn pages_of_listed_origins_may_read_the_status() {
    let gateway = TestGateway::start().await;
    let origin = "https://shop.example.com";
    gateway.set_web(json!({"cors": {"origins": [origin]}}));
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let headers = [("content-type", BINARY), ("origin", origin)];
    let response = call(&mut client, "/shop.Orders/Get", &headers, SERVER).await;
    let headers = response.headers();
    assert_eq!(code(headers), "12");
    assert_eq!(headers["access-control-allow-origin"], origin);
    let exposed = headers["access-control-expose-headers"].to_str().unwrap();
    assert!(exposed.contains("grpc-status"), "{exposed}");
}
