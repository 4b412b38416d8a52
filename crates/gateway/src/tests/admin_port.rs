//! Management answers only on the admin port.

use serde_json::json;

use super::{
    fixture::{
        TestGateway,
        http_client::{Client, VERSIONS},
    },
    own_endpoints::{SITE, start_site},
};
use crate::admin_endpoints;

const JSON: (&str, &str) = ("content-type", "application/json");
const DOCUMENTS: &str = "/v1/config/default/shop";

/// The methods and paths of the admin port, and some of Nacos.
fn management() -> impl Iterator<Item = (&'static str, String)> {
    let own = admin_endpoints().map(|route| (route.method, route.path));
    let nacos = ["GET", "POST"].map(|method| (method, "/nacos/v1/cs/configs"));
    own.chain(nacos)
        .map(|(method, path)| (method, path.replace(['{', '}'], "")))
}

/// G8
#[tokio::test]
async fn the_public_port_serves_no_management() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        for (method, path) in management() {
            for header in [("accept", "*/*"), ("idempotency-key", "1")] {
                let mut client = Client::connect(version, gateway.address()).await;
                let response = client.call_with(method, &path, &[JSON, header], "").await;
                assert_eq!(response.status, 404, "{method} {path} {header:?}");
            }

            for kind in ["application/grpc", "application/grpc-web"] {
                let mut client = Client::connect(version, gateway.address()).await;
                let response = client
                    .call_with("POST", &path, &[("content-type", kind)], "")
                    .await;
                let is_unimplemented = response
                    .headers
                    .get("grpc-status")
                    .is_some_and(|code| code == "12" || code == "5");
                assert!(
                    is_unimplemented || response.status >= 400,
                    "{path} {kind}: {response:?}"
                );
            }
        }
    }

    let description = gateway
        .client()
        .await
        .call("GET", "/openapi.json", None)
        .await
        .body;
    for (_, path) in management() {
        assert!(!description.contains(&format!("\"{path}\"")), "{path}");
    }
    assert!(!description.contains("/v1/config"));
}

#[tokio::test]
async fn a_catch_all_route_gets_the_paths_of_management_except_metrics() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_access(json!([{"path": "/{*rest}", "public": true}]));
    gateway.set_routes(json!([{"path": "/{*rest}", "url": start_site().await}]));

    for (method, path) in management() {
        let response = gateway
            .client()
            .await
            .call_with(method, &path, &[JSON], "")
            .await;
        let expected = if path == "/metrics" { 404 } else { SITE };
        assert_eq!(response.status, expected, "{method} {path}");
    }
}

/// G8
#[tokio::test]
async fn only_a_route_that_names_metrics_gets_them() {
    let (gateway, url) = (TestGateway::start().await, start_site().await);
    let status = async |method, path| gateway.client().await.call(method, path, None).await.status;

    for route in [
        json!({"path": "/{*rest}", "url": url}),
        json!({"path": "/{*rest}", "url": url, "methods": ["GET"]}),
        json!({"path": "/{name}", "url": url}),
    ] {
        gateway.set_routes(json!([route]));
        for path in [
            "/metrics",
            "/metrics?a=b",
            "/metrics/",
            "//metrics",
            "/METRICS",
            "/%6detrics",
            "/%4Detrics",
            "/metric%C5%BF",
            "/metrics;a",
            "/metrics%3Ba",
            "/;a/metrics",
            "/metrics%2F",
            "/%2Fmetrics",
            "/%5Cmetrics",
        ] {
            for method in ["GET", "HEAD", "DELETE"] {
                assert_eq!(status(method, path).await, 404, "{method} {path} {route}");
            }
        }
        for path in ["/me", "/metrics-of-sales", "/%6De"] {
            assert_eq!(status("GET", path).await, SITE, "{path} {route}");
        }
    }

    for path in ["/metrics", "/metrics/{*rest}"] {
        gateway.set_routes(json!([{"path": path, "url": url}]));
        assert_eq!(status("GET", "/metrics").await, SITE, "{path}");
        assert_eq!(status("HEAD", "/metrics").await, SITE, "{path}");
    }
}

#[tokio::test]
async fn the_admin_port_checks_the_host_and_ignores_the_routes() {
    let gateway = TestGateway::start().await;
    gateway.configure(json!({
        "routes": [{"path": "/v1/config/{*rest}", "host": ["localhost", "shop.test"], "status": 418}],
        "web": {"cors": {"origins": ["https://shop.test"]}},
    }));

    let mut client = gateway.admin_client().await;
    for (host, path, status) in [
        ("localhost", DOCUMENTS, 200),
        ("shop.test", DOCUMENTS, 421),
        ("shop.test", "/metrics", 421),
        ("localhost", "/users", 404),
    ] {
        let headers = [("host", host), ("origin", "https://shop.test")];
        let response = client.call_with("GET", path, &headers, "").await;
        assert_eq!(response.status, status, "{host}{path}");
        assert!(!response.headers.contains_key("access-control-allow-origin"));
    }
}

/// Such a rule can be meant for an upstream with the same path.
#[tokio::test]
async fn no_rule_without_scopes_opens_the_configuration() {
    let gateway = TestGateway::with_authentication().await;
    let (plain, admin) = (gateway.token(&[]).await, gateway.token(&["admin"]).await);
    let mut client = gateway.admin_client().await;

    for rule in [
        json!({"path": "/v1/config/{*rest}", "public": true}),
        json!({"path": "/v1/config/{*rest}"}),
        json!({"path": DOCUMENTS, "methods": ["GET"], "public": true}),
    ] {
        gateway.set_access(json!([rule]));
        for (token, status) in [("", 401), (&plain, 403), (&admin, 200)] {
            let response = client
                .call_with("GET", DOCUMENTS, &[("authorization", token)], "")
                .await;
            assert_eq!(response.status, status, "{rule}");
        }
    }
}

#[tokio::test]
async fn the_configuration_accepts_idempotency_keys() {
    let gateway = TestGateway::start().await;
    let mut client = gateway.admin_client().await;
    let path = format!("{DOCUMENTS}/a.txt");
    let created = client
        .call_with(
            "PUT",
            &path,
            &[JSON, ("if-none-match", "*")],
            r#"{"content": "a"}"#,
        )
        .await;
    assert!(created.status < 300, "{created:?}");

    let (path, headers) = (format!("{path}/rollback"), [JSON, ("idempotency-key", "1")]);
    client
        .call_with("POST", &path, &headers, r#"{"to": 1}"#)
        .await;
    let again = client
        .call_with("POST", &path, &headers, r#"{"to": 1}"#)
        .await;
    assert_eq!(again.headers["idempotency-replayed"], "true");
}
