//! Compressed requests and responses.

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http_body_util::Full;
use serde_json::json;

use super::fixture::{
    TestGateway,
    http_client::{Client, VERSIONS},
};

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn compressed_bodies_are_accepted_up_to_the_limit() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let user = json!({"name": "a", "email": format!("{version:?}@example.com")});

        // A thousand bytes that become more than 1 MiB.
        let bomb = gzip(&vec![b' '; (1 << 20) + 1]);
        for (body, status, reason) in [
            (gzip(user.to_string().as_bytes()), 201, ""),
            (bomb, 413, "BODY_TOO_LARGE"),
            (gzip(b"{}")[..10].to_vec(), 400, "MALFORMED_GZIP"),
        ] {
            let headers = [
                ("content-type", "application/json"),
                ("content-encoding", "gzip"),
            ];
            let request = client.request("POST", "/users", &headers, "");
            let request = request.map(|_empty| Full::new(Bytes::from(body)));
            let response = client.send(request).await;
            assert_eq!(
                (response.status, response.reason().as_str()),
                (status, reason)
            );
        }
    }
}

#[tokio::test]
async fn responses_are_compressed_for_clients_that_accept_it() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        for (is_on, accepted, path, expected) in [
            (true, "gzip, deflate, br", "/openapi.json", Some("gzip")),
            (true, "identity", "/openapi.json", None),
            (true, "gzip", "/ping", None),
            (false, "gzip", "/openapi.json", None),
        ] {
            gateway.set_web(json!({ "compression": is_on }));
            let headers = [("accept-encoding", accepted)];
            let response = client.call_with("GET", path, &headers, "").await;
            let encoding = response.headers.get("content-encoding");
            let encoding = encoding.map(|encoding| encoding.to_str().unwrap());
            assert_eq!(encoding, expected, "{is_on} {accepted} {path}");
            let varies = response.headers.contains_key("vary");
            assert_eq!(varies, is_on && path == "/openapi.json");
        }
    }
}
