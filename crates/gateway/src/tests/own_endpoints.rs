//! Broad rules and routes do not capture Catena's own endpoints. The requests come from the table of routes.

use std::time::Duration;

use catena_app::auth::AuthSettings;
use serde_json::json;

use super::fixture::{
    TestGateway,
    http_client::{Client, VERSIONS, Version},
};
use crate::{Endpoint, admin_endpoints};

/// The status of the service behind the routes.
pub(super) const SITE: u16 = 418;

pub(super) async fn start_site() -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = axum::Router::new().fallback(async || axum::http::StatusCode::IM_A_TEAPOT);
    tokio::spawn(async { axum::serve(listener, router).await });
    url
}

fn public_endpoints() -> Vec<Endpoint> {
    super::fixture::routes::services().with_own_endpoints()
}

/// Patterns that match a path without naming its endpoint.
fn broad_paths(path: &str) -> Vec<String> {
    let segments: Vec<_> = path.split('/').skip(1).collect();
    let mut paths = vec![
        "/{*rest}".to_owned(),
        "/**".to_owned(),
        "/:first/{*rest}".to_owned(),
        (0..segments.len())
            .map(|index| format!("/{{p{index}}}"))
            .collect(),
        path.replacen(segments[0], "{first}", 1),
    ];

    if ["v1", ".well-known"].contains(&segments[0]) {
        paths.push(format!("/{}/{{*rest}}", segments[0]));
        paths.push(path.replacen(segments[1], "{second}", 1));
    }
    paths
}

fn bearer(settings: &AuthSettings, scopes: &str) -> String {
    let token = settings.sign("ann", &[scopes.to_owned()], Duration::from_secs(3600));
    format!("Bearer {}", token.unwrap())
}

/// Sends a request to the port of a route. Reads only the head of the response, which can be a stream.
async fn status(gateway: &TestGateway, route: &Endpoint, authorization: &str) -> u16 {
    let mut client = if admin_endpoints().any(|other| other.path == route.path) {
        gateway.admin_client().await
    } else {
        gateway.client().await
    };
    let path = route.path.replace(['{', '}'], "");
    let headers = [
        ("authorization", authorization),
        ("content-type", "application/json"),
    ];
    let request = client.request(route.method, &path, &headers, "");
    client.begin(request).await.unwrap().status().as_u16()
}

fn is_refusal(status: u16) -> bool {
    status == 401 || status == 403
}

#[tokio::test]
async fn only_a_rule_that_names_an_endpoint_opens_it() {
    let gateway = TestGateway::with_authentication().await;
    let staff = bearer(&gateway.set_access(json!([])), "staff");
    let mut protected = 0;
    for route in &[public_endpoints(), admin_endpoints().collect()].concat() {
        for token in ["", &staff] {
            gateway.set_access(json!([]));
            let expected = status(&gateway, route, token).await;
            if !is_refusal(expected) {
                continue;
            }
            protected += 1;

            for path in broad_paths(route.path) {
                for rule in [
                    json!({"path": path, "public": true}),
                    json!({"path": path, "public": true, "hosts": "localhost", "methods": [route.method]}),
                    json!({"path": path, "scopes": ["staff"]}),
                    json!({"path": path}),
                ] {
                    gateway.set_access(json!([rule]));
                    assert_eq!(
                        status(&gateway, route, token).await,
                        expected,
                        "{route:?} {rule}"
                    );
                }
            }

            gateway.set_access(
                json!([{"path": route.path, "hosts": "localhost", "scopes": ["staff"]}]),
            );
            assert!(
                !is_refusal(status(&gateway, route, &staff).await),
                "{route:?}"
            );
        }
    }
    assert!(protected > public_endpoints().len(), "{protected}");
}

#[tokio::test]
async fn a_broad_rule_adds_its_scopes_but_leaves_logins_and_health_checks_open() {
    let gateway = TestGateway::with_authentication().await;
    let settings = gateway.set_access(json!([{"path": "/{*rest}", "scopes": ["staff"]}]));
    let [admin, both] =
        ["admin metrics", "admin metrics staff"].map(|scopes| bearer(&settings, scopes));
    for route in &[public_endpoints(), admin_endpoints().collect()].concat() {
        let open = ["/auth/", "/jwks.json", "/healthz", "/readyz"];

        if open.iter().any(|part| route.path.contains(part)) {
            assert!(!is_refusal(status(&gateway, route, "").await), "{route:?}");
            continue;
        }
        assert_eq!(status(&gateway, route, &admin).await, 403, "{route:?}");
        assert!(
            !is_refusal(status(&gateway, route, &both).await),
            "{route:?}"
        );
    }
}

#[tokio::test]
async fn only_a_route_that_names_the_login_replaces_its_handler() {
    let (gateway, url) = (TestGateway::with_authentication().await, start_site().await);
    gateway.set_access(json!([{"path": "/{*rest}", "public": true}]));
    for route in &public_endpoints() {
        let first = route.path.split('/').nth(1).unwrap();
        let is_reserved = ["healthz", "readyz"].contains(&first);
        let of_sites = [
            "ping",
            "user",
            "users",
            "chat",
            "jobs",
            "docs",
            "openapi.json",
        ];
        gateway.set_routes(json!([]));

        let own = status(&gateway, route, "").await;
        let expected = if of_sites.contains(&first) { SITE } else { own };
        for path in broad_paths(route.path) {
            for broad in [
                json!({"path": path, "url": url}),
                json!({"path": path, "url": url, "host": "localhost", "methods": [route.method]}),
            ] {
                gateway.set_routes(json!([broad]));
                assert_eq!(
                    status(&gateway, route, "").await,
                    expected,
                    "{route:?} {broad}"
                );
            }
        }

        gateway.set_routes(json!([{"path": route.path, "url": url}]));
        let expected = if is_reserved { own } else { SITE };
        assert_eq!(status(&gateway, route, "").await, expected, "{route:?}");
    }
}

#[tokio::test]
async fn a_site_keeps_the_login_requests_that_the_gateway_does_not_serve() {
    for (gateway, method) in [
        (TestGateway::start().await, "POST"),
        (TestGateway::with_authentication().await, "GET"),
    ] {
        if gateway.app.authenticator().is_some() {
            gateway.set_access(json!([{"path": "/{*rest}", "public": true}]));
        }
        gateway.set_routes(json!([{"path": "/{*rest}", "url": start_site().await}]));
        let mut client = Client::connect(Version::Http1, gateway.address()).await;
        assert_eq!(client.call(method, "/auth/login", None).await.status, SITE);
    }
}

#[tokio::test]
async fn a_rule_applies_only_to_its_hosts() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_routes(json!([{"path": "/{*rest}", "url": start_site().await}]));

    let settings = gateway.set_access(json!([
        {"path": "/{*rest}", "hosts": ["*.shop.test", "Shop.test"], "public": true},
        {"path": "/{*rest}", "host": "admin.shop.test", "scopes": ["admin"]},
        {"path": "/news", "public": true},
        {"path": "/news", "hosts": "admin.shop.test"},
    ]));
    assert_eq!(settings.warnings(), []);

    for version in VERSIONS {
        for (host, path, expected) in [
            ("shop.test", "/", SITE),
            ("WWW.shop.test:8080", "/A", SITE),
            ("othershop.test", "/", 401),
            ("admin.shop.test", "/", 401),
            ("other.test", "/news", SITE),
            ("ADMIN.shop.test:1", "/news", 401),
            ("admin.shop.test.", "/news", 401),
        ] {
            let mut client = Client::connect(version, gateway.address()).await;
            let response = client.call_with("GET", path, &[("host", host)], "").await;
            assert_eq!(response.status, expected, "{host}{path}");
        }
    }
}

#[tokio::test]
async fn a_stored_rule_with_a_mistake_allows_nothing_and_still_restricts() {
    let gateway = TestGateway::with_authentication().await;
    let methods = ["GET", "PSOT"];
    let settings = gateway.set_access(json!([
        {"path": "/metrics", "methods": methods, "public": true},
        {"path": "/users", "methods": methods, "scopes": ["staff"]},
        {"path": "/v1/config/{*rest}", "methods": methods, "scopes": ["staff"]},
        {"path": "/ping", "methods": methods, "scopes": ["admin"]},
    ]));
    assert_eq!(settings.warnings().len(), 4);

    let staff = bearer(&settings, "staff");
    for (address, path) in [
        (gateway.address(), "/users"),
        (gateway.address(), "/ping"),
        (gateway.admin_address(), "/metrics"),
        (gateway.admin_address(), "/v1/config/default/shop"),
    ] {
        let mut client = Client::connect(Version::Http1, address).await;
        let response = client
            .call_with("GET", path, &[("authorization", &staff)], "")
            .await;
        assert_eq!(response.status, 403, "{path}");
    }
}
