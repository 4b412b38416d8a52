//! Which requests an upstream can get twice.

use serde_json::json;

use super::fixture::{
    TestGateway,
    echo_service::{EchoService, Message},
    http_client::Version,
};
use crate::LiveFeatureSettings;

/// G10.
#[tokio::test]
async fn a_write_is_sent_again_only_if_its_route_says_so() {
    let gateway = TestGateway::start().await;
    let service = EchoService::start().await;
    service.respond_with(Message::new("503", &[]));
    gateway.set_routes(json!([
        {"path": "/default", "url": service.url()},
        {"path": "/never", "url": service.url(), "idempotent": false},
        {"path": "/keys", "url": service.url(), "idempotent": "With-Key"},
        {"path": "/always", "url": service.url(), "idempotent": true},
    ]));

    let key = &[("idempotency-key", "7")][..];
    for (line, headers, expected) in [
        ("POST /default", &[][..], 1),
        ("POST /default", key, 1),
        ("PATCH /default", key, 1),
        ("PUT /default", &[], 3),
        ("POST /never", key, 1),
        ("POST /keys", &[], 1),
        ("POST /keys", key, 3),
        ("PATCH /always", &[], 3),
    ] {
        let request = Message::new(line, headers);
        let response = request.send(Version::Http1, gateway.address()).await;
        assert_eq!(response.line, "503");
        assert_eq!(
            service.take_requests().len(),
            expected,
            "{line} {headers:?}"
        );
    }
}

#[test]
fn idempotent_is_refused_if_it_cannot_work() {
    for (route, cause) in [
        (
            json!({"path": "/", "service": "shop", "idempotent": "with-keys"}),
            "`true`, `false` or `with-key`",
        ),
        (
            json!({"path": "/", "status": 200, "idempotent": true}),
            "no `idempotent` together with `status`",
        ),
    ] {
        let read = serde_json::from_value::<LiveFeatureSettings>(json!({"routes": [route]}));
        let error = read.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
