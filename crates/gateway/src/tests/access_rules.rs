//! Which requests need a token, and with which scopes.

use tonic::Code;

use super::fixture::{
    TestGateway, channel,
    http_client::{Client, VERSIONS, Version},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_path_needs_its_scope() {
    let gateway = TestGateway::with_authentication().await;
    let plain = gateway.token(&[]).await;
    let metrics = gateway.token(&["metrics"]).await;
    for version in VERSIONS {
        for (path, token, status, reason) in [
            ("/ping", None, 200, ""),
            ("/healthz", None, 200, ""),
            ("/users", None, 401, "TOKEN_MISSING"),
            ("/unknown", None, 401, "TOKEN_MISSING"),
            ("/user/1", Some(&plain), 404, "USER_NOT_FOUND"),
            ("/users", Some(&plain), 403, "SCOPE_MISSING"),
            ("/unknown", Some(&plain), 404, "ROUTE_NOT_FOUND"),
            ("/metrics", Some(&plain), 403, "SCOPE_MISSING"),
            ("/metrics", Some(&metrics), 200, ""),
            (
                "/v1/config/default/shop",
                Some(&metrics),
                403,
                "SCOPE_MISSING",
            ),
        ] {
            let is_management = path == "/metrics" || path.starts_with("/v1/");
            let port = if is_management {
                gateway.admin_address()
            } else {
                gateway.address()
            };
            let mut client = Client::connect(version, port).await;

            let authorization = token.map(|token| token.replacen("Bearer", "bearer", 1));
            let headers = authorization
                .iter()
                .map(|value| ("authorization", &value[..]));
            let headers: Vec<_> = headers.collect();
            let response = client.call_with("GET", path, &headers, "").await;
            assert_eq!(response.status, status, "{path}: {response:?}");
            if status >= 400 {
                assert_eq!(response.reason(), reason, "{path}");
            }

            let challenge = response.headers.get("www-authenticate");
            let challenge = challenge.map(|value| value.to_str().unwrap());
            let expected = match reason {
                "TOKEN_MISSING" => Some("Bearer"),
                "SCOPE_MISSING" if path == "/metrics" => {
                    Some(r#"Bearer error="insufficient_scope", scope="metrics""#)
                }
                "SCOPE_MISSING" => Some(r#"Bearer error="insufficient_scope", scope="admin""#),
                _ => None,
            };
            assert_eq!(challenge, expected, "{path}");
        }
    }
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_needs_a_token_too() {
    use catena_api::example::{UserRequest, user_service_client::UserServiceClient};

    let gateway = TestGateway::with_authentication().await;
    let token = gateway.token(&[]).await;
    let mut client = UserServiceClient::new(channel(gateway.user_address));
    let request = || {
        tonic::Request::new(UserRequest {
            user_id: "7".to_owned(),
        })
    };
    let refused = client.get_user(request()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let mut authorized = request();
    let value = token.parse().unwrap();
    authorized.metadata_mut().insert("authorization", value);
    let answered = client.get_user(authorized).await.unwrap_err();
    assert_eq!(answered.code(), Code::NotFound);
    gateway.stop().await;
}

/// gRPC servers do not check the HTTP method, so a request that looks like a browser's preflight
/// request could call any method.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_methods_cannot_be_called_with_a_preflight_request() {
    let gateway = TestGateway::with_authentication().await;
    let mut client = Client::connect(Version::Http2, gateway.user_address).await;

    // A gRPC frame with the user id "7".
    let message = "\0\0\0\0\x03\n\x017";
    for (kind, status, code) in [
        ("application/grpc", 200, Some("16")),
        ("application/json", 401, None),
    ] {
        let headers = [
            ("content-type", kind),
            ("origin", "https://shop.example.com"),
            ("access-control-request-method", "POST"),
        ];
        let path = "/example.UserService/GetUser";
        let response = client.call_with("OPTIONS", path, &headers, message).await;
        assert_eq!(response.status, status, "{response:?}");
        let found = response.headers.get("grpc-status");
        assert_eq!(found.map(|code| code.to_str().unwrap()), code, "{kind}");
    }
    gateway.stop().await;
}

/// `curl --http2` and Java's HTTP client send such requests.
#[tokio::test]
async fn public_page_needs_no_token_if_the_client_offers_http2() {
    let gateway = TestGateway::with_authentication().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    for (protocol, status) in [("h2c", 200), ("WebSocket", 401)] {
        let headers = [("connection", "upgrade"), ("upgrade", protocol)];
        let response = client.call_with("GET", "/chat", &headers, "").await;
        assert_eq!(response.status, status, "{protocol}");
    }
}

#[tokio::test]
async fn public_pages_of_the_gateway_are_not_public_in_other_services() {
    let gateway = TestGateway::with_authentication().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let paths = ["/docs", "/openapi.json", "/chat", "/ping"];
    for path in paths {
        assert_eq!(client.call("GET", path, None).await.status, 200, "{path}");
    }
    gateway.set_routes(serde_json::json!([{"path": "/{*rest}", "service": "nobody"}]));

    // `/healthz/` leads to the service, since only `/healthz` is the gateway's own path.
    for path in paths.iter().chain(&["/auth/users", "/", "/healthz/"]) {
        let response = client.call("GET", path, None).await;
        assert_eq!(response.reason(), "TOKEN_MISSING", "{path}");
    }

    // The service can have rules of its own for pages of other sites.
    let headers = [
        ("origin", "https://shop.example.com"),
        ("access-control-request-method", "PUT"),
    ];
    let preflight = client.call_with("OPTIONS", "/items", &headers, "").await;
    assert_eq!(preflight.reason(), "NO_INSTANCE");
}

/// Services on kratos, for example, treat `%2F` as `/`.
#[tokio::test]
async fn an_encoded_slash_does_not_avoid_the_rule_for_a_path() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_routes(serde_json::json!([{"path": "/{*rest}", "service": "nobody"}]));
    gateway.set_access(serde_json::json!([{"path": "/v1/staff/{*rest}", "scopes": ["admin"]}]));
    let ann = gateway.log_in("ann", &[]).await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    for (path, reason) in [
        ("/v1/staff/shop", "SCOPE_MISSING"),
        ("/v1%2Fstaff/shop", "SCOPE_MISSING"),
        ("/v1%2fstaff%2Fshop", "SCOPE_MISSING"),
        ("/items%2Fshop", "NO_INSTANCE"),
    ] {
        let headers = [("authorization", &ann[..])];
        let response = client.call_with("GET", path, &headers, "").await;
        assert_eq!(response.reason(), reason, "{path}");
    }
}
