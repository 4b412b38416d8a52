//! Access rules and limits hold for every way to send a request.

use catena_api::user::{DeleteUserRequest, users_client::UsersClient};
use catena_app::auth::AuthSettings;
use framework::wait_until;
use serde_json::{Value, json};
use tonic::Code;

use super::fixture::{
    Options, SECRET, STEP_TIMEOUT, TestGateway,
    echo_service::start_target_echo,
    http_client::{Client, Response, Version},
    with_token,
};

/// Starts a gateway with the settings of `catena ctl auth init`. Below `/app` is a service that
/// returns the target and the `x-forwarded-for` that it gets.
async fn start(access: Value, policies: Value, trusted_proxies: Option<&str>) -> TestGateway {
    let template = AuthSettings::template("catena").unwrap();
    let mut options = Options {
        auth: Some(format!("{template}  access: {access}\n")),
        ..Options::default()
    };
    if let Some(networks) = trusted_proxies {
        options = options.with_trusted_proxies(networks);
    }
    let gateway = TestGateway::start_with(options).await;

    let echo = start_target_echo().await;
    let user = gateway.user_address;
    let routes = json!([
        {"path": "/app/{*rest}", "url": format!("http://{echo}")},
        {"path": "/catena.user.v1.Users/{method}", "url": format!("http://{user}")},
    ]);
    gateway.set_routes_and_policies(routes, json!({"paths": policies}));
    gateway
}

/// Sends a request such as `GET /users` to the gateway.
async fn send(gateway: &TestGateway, line: &str, headers: &[(&str, &str)], body: &str) -> Response {
    let (method, target) = line.split_once(' ').unwrap();
    let mut client = gateway.client().await;
    client.call_with(method, target, headers, body).await
}

/// Deletes a user that does not exist, over gRPC and gRPC-web. Returns the status of both calls.
async fn delete_by_grpc(gateway: &TestGateway, token: &str) -> Code {
    let request = with_token(DeleteUserRequest { id: 7 }, token);
    let deleted = UsersClient::new(gateway.user_channel())
        .delete(request)
        .await;
    let code = deleted.unwrap_err().code();
    let headers = [
        ("authorization", token),
        ("content-type", "application/grpc-web"),
    ];
    let line = "POST /catena.user.v1.Users/Delete";
    let response = send(gateway, line, &headers, "\0\0\0\0\x02\x08\x07").await;
    let status = response.headers["grpc-status"].as_bytes();
    assert_eq!(Code::from_bytes(status), code);
    code
}

const JSON: (&str, &str) = ("content-type", "application/json");

/// Requests that some services read as `DELETE /app/item/1` or `GET /app/getReport`.
const SPELLINGS: [(&str, Option<&str>); 19] = [
    ("DELETE /app/item;v=1/1", None),
    ("DELETE /app/item%3Bv=1/1", None),
    ("DELETE /app/;v/item/1", None),
    ("DELETE /app/item/1;v/x", None),
    ("DELETE /app/item\\1", None),
    ("DELETE /app/item%5c1", None),
    ("DELETE /app/item%2F1;a%2Fb", None),
    ("DELETE /app/item;a%2Fb/1", None),
    ("DELETE /app/ITEM/1", None),
    ("DELETE /app/%49tem/1", None),
    ("DELETE /app/%C4%B1tem/1", None),
    ("GET /app/getreport", None),
    ("GET /app/GETREPORT;a", None),
    ("POST /app/item/1?a=b&_method=delete", None),
    ("POST /app/item/1?%5Fmethod=%44ELETE", None),
    ("POST /app/item/1", Some("x-http-method-override")),
    ("POST /app/item/1", Some("x_http_method_override")),
    ("GET /app/Item;v/1", Some("x-http-method")),
    ("PUT /app/item/1", Some("x-method-override")),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_rules_hold_for_all_spellings() {
    let access = json!([
        {"path": "/app/item/{id}", "methods": ["DELETE"], "scopes": ["admin"]},
        {"path": "/app/getReport", "scopes": ["admin"]},
        {"path": "/app/Pub/{*rest}", "public": true},
    ]);
    let gateway = start(access, json!([]), None).await;
    let plain = gateway.token(&[]).await;

    let admin = gateway.token(&["admin"]).await;
    for (line, name) in SPELLINGS {
        let call = async |token: &str| {
            let mut headers = vec![("authorization", token)];
            headers.extend(name.map(|name| (name, "patch, Delete")));
            send(&gateway, line, &headers, "").await
        };
        assert_eq!(call(&plain).await.status, 403, "{line} {name:?}");
        let (_method, target) = line.split_once(' ').unwrap();
        assert_eq!(call(&admin).await.body, format!("{target} for 127.0.0.1"));
    }

    for (line, status) in [
        ("GET /app/Pub/A%2Fb;v=1", 200),
        ("GET /app/pub/a", 401),
        ("GET /app/Pub/..;/getReport", 400),
        ("GET /app/Pub/%2e.%3Bv/getReport", 400),
        ("GET /app/Pub/a%2Fb%5Cc\\d%3Be/f;g/h", 400),
    ] {
        assert_eq!(send(&gateway, line, &[], "").await.status, status, "{line}");
    }

    let preflight = [("access-control-request-method", "PUT")];
    for (query, status) in [("", 200), ("?_method=DELETE", 401)] {
        let line = format!("OPTIONS /app/item/1{query}");
        assert_eq!(send(&gateway, &line, &preflight, "").await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_hold_for_all_spellings() {
    let policies = json!([
        {"path": "/app/{*rest}", "limits": ["1000/s"], "respond-async": true},
        {"path": "/app/item/{id}", "methods": ["DELETE"], "limits": ["1/24h"]},
        {"path": "/app/getReport", "limits": ["1/24h"]},
    ]);

    let gateway = start(json!([]), policies, None).await;
    let token = gateway.token(&[]).await;
    let headers = [("authorization", &token[..]), ("prefer", "respond-async")];
    for line in ["DELETE /app/item/1", "GET /app/getReport"] {
        assert_eq!(
            send(&gateway, line, &headers, "").await.status,
            200,
            "{line}"
        );
    }

    for (line, name) in SPELLINGS {
        let mut headers = headers.to_vec();
        headers.extend(name.map(|name| (name, "DELETE")));
        let response = send(&gateway, line, &headers, "").await;
        assert_eq!(response.status, 429, "{line} {name:?}");
    }

    let other = send(&gateway, "DELETE /app/Other;v", &headers, "").await;
    assert_eq!(other.status, 202);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_applies_to_all_paths_of_its_operation() {
    let access = json!([
        {"path": "/users/{id}", "methods": ["GET", "DELETE"], "scopes": ["support"]},
        {"path": "/catena.user.v1.Users/Create", "methods": ["POST"], "scopes": ["support"]},
        {"path": "/example.UserService/GetUser", "public": true},
    ]);
    let gateway = start(access, json!([]), None).await;
    let plain = gateway.token(&[]).await;

    let support = gateway.token(&["support"]).await;
    for (line, status) in [
        ("GET /user/7", 404),
        ("HEAD /user/7", 404),
        ("DELETE /users/7", 404),
        ("POST /users", 400),
    ] {
        for (token, status) in [(&plain, 403), (&support, status)] {
            let headers = [("authorization", &token[..]), JSON];
            let response = send(&gateway, line, &headers, "").await;
            assert_eq!(response.status, status, "{line}");
        }
    }

    assert_eq!(
        delete_by_grpc(&gateway, &plain).await,
        Code::PermissionDenied
    );
    assert_eq!(delete_by_grpc(&gateway, &support).await, Code::NotFound);

    let headers = [
        ("authorization", &plain[..]),
        ("content-type", "application/grpc"),
    ];
    for (method, path) in [
        ("PUT", "/catena.user.v1.Users/Create"),
        ("POST", "/example.UserService/GetUser"),
    ] {
        let mut client = Client::connect(Version::Http2, gateway.user_address).await;
        let response = client.call_with(method, path, &headers, "").await;
        assert_eq!(response.headers["grpc-status"], "7", "{path}");
    }
}

/// T1.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_rule_gives_users_to_a_token_without_their_scope() {
    // These settings have no `manage-users`.
    let gateway = TestGateway::with_authentication().await;
    let token = gateway.token(&["metrics"]).await;
    let authenticator = gateway.app.authenticator().unwrap();
    let key = json!({"id": "one", "algorithm": "HS256", "key": SECRET});
    let issuers = json!([{"issuer": "test", "audience": "test", "keys": [key]}]);

    for rule in [
        json!({"path": "/other"}),
        json!({"path": "/{*rest}", "public": true}),
        json!({"path": "/{*rest}", "scopes": ["metrics"]}),
        json!({"path": "/users"}),
        json!({"path": "/users", "public": true}),
        json!({"path": "/users/{id}"}),
        json!({"path": "/users/{*rest}", "public": true}),
        json!({"path": "/user/{id}", "scopes": ["metrics"]}),
        json!({"path": "/catena.user.v1.Users/{method}", "public": true}),
    ] {
        let table = json!({"issuers": issuers, "access": [rule], "manage-users": []});
        authenticator.apply(serde_json::from_value(table).unwrap());

        for line in [
            "GET /users",
            "GET /users/7",
            "HEAD /users/7",
            "PUT /users/7",
            "PATCH /users/7",
            "DELETE /users/7",
        ] {
            let headers = [("authorization", &token[..]), JSON];
            let response = send(&gateway, line, &headers, "").await;
            assert_eq!(response.status, 403, "{line} with {rule}");
        }

        for method in ["Get", "List", "Update", "Patch", "Delete"] {
            let path = format!("/catena.user.v1.Users/{method}");
            let headers = [
                ("authorization", &token[..]),
                ("content-type", "application/grpc"),
            ];
            let mut client = Client::connect(Version::Http2, gateway.user_address).await;
            let response = client.call_with("POST", &path, &headers, "").await;
            assert_eq!(response.headers["grpc-status"], "7", "{path} with {rule}");

            // A route with the target `grpc` makes this check.
            let request = http::Request::get("/people").header("authorization", &token);
            let mut request = request.body(axum::body::Body::empty()).unwrap();
            let refused = authenticator.check_grpc_method(&path, &mut request).await;
            assert_eq!(refused.unwrap_err().code(), 403, "{path} with {rule}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_settings_reserve_the_management_of_users() {
    // Neither a catch-all nor a public rule for another path replaces `manage-users`.
    let access = json!([
        {"path": "/{*rest}"},
        {"path": "/readyz", "public": true},
        {"path": "/catena.user.v1.Users/List", "public": true},
    ]);
    let gateway = start(access, json!([]), None).await;
    let plain = gateway.token(&[]).await;

    let admin = gateway.token(&["admin"]).await;
    let alice = r#"{"name":"Alice","email":"alice@example.com"}"#;
    for (line, token, status) in [
        ("POST /users", &plain, 201),
        ("GET /user/1", &plain, 200),
        ("GET /users/1", &plain, 403),
        ("GET /users", &plain, 403),
        ("PUT /users/1", &plain, 403),
        ("PATCH /users/1", &plain, 403),
        ("DELETE /users/1", &plain, 403),
        ("GET /users", &admin, 200),
        ("PATCH /users/1", &admin, 200),
        ("DELETE /users/1", &admin, 204),
    ] {
        let headers = [("authorization", &token[..]), JSON];
        let body = if line.starts_with('P') { alice } else { "" };
        let response = send(&gateway, line, &headers, body).await;
        assert_eq!(response.status, status, "{line}");
    }

    assert_eq!(
        delete_by_grpc(&gateway, &plain).await,
        Code::PermissionDenied
    );
    assert_eq!(delete_by_grpc(&gateway, &admin).await, Code::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trusted_proxies_report_the_address_of_the_client() {
    let policies = json!([
        {"path": "/app/sms", "limits": ["1/24h"]},
        {"path": "/app/job", "respond-async": true},
    ]);
    let proxies = Some("127.0.0.1,10.0.0.0/8");
    let gateway = start(json!([]), policies, proxies).await;
    let token = gateway.token(&[]).await;
    let call = async |line: &str, forwarded: &str, body: &str| {
        let headers = [
            ("authorization", &token[..]),
            ("x-forwarded-for", forwarded),
            ("prefer", "respond-async"),
            JSON,
        ];
        send(&gateway, line, &headers, body).await
    };
    let chain = "192.0.2.1, 203.0.113.7:50001, 10.0.0.5";
    let expected = "for 203.0.113.7, 10.0.0.5, 127.0.0.1";
    let response = call("GET /app/sms", chain, "").await;
    assert_eq!(response.body, format!("/app/sms {expected}"));
    for (forwarded, status) in [("192.0.2.2, 203.0.113.7", 429), ("203.0.113.8", 200)] {
        assert_eq!(call("GET /app/sms", forwarded, "").await.status, status);
    }

    let job = call("POST /app/job", chain, "{}").await;
    let read = format!("GET {}", job.headers["location"].to_str().unwrap());
    let finished = wait_until("the job has run", STEP_TIMEOUT, async || {
        let response = call(&read, chain, "").await;
        response.body.contains(expected).then_some(())
    });
    finished.await.unwrap();

    let guess = r#"{"username":"alice","password":"guess"}"#;
    let refused = wait_until("logins are refused", STEP_TIMEOUT, async || {
        let response = call("POST /auth/login", "192.0.2.1", guess).await;
        (response.status == 429).then_some(())
    });
    refused.await.unwrap();
    let other = call("POST /auth/login", "192.0.2.2", guess).await;
    assert_eq!(other.reason(), "LOGIN_FAILED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_listed_proxies_are_believed() {
    let access = json!([{"path": "/app/sms", "public": true}]);
    let policies = json!([{"path": "/app/sms", "limits": ["1/24h"]}]);
    for proxies in [None, Some("none"), Some("10.0.0.0/8")] {
        let gateway = start(access.clone(), policies.clone(), proxies).await;
        let call = async |forwarded: &str| {
            let headers = [("x-forwarded-for", forwarded)];
            send(&gateway, "GET /app/sms", &headers, "").await
        };
        let response = call("192.0.2.1").await;
        assert_eq!(response.body, "/app/sms for 127.0.0.1");
        assert_eq!(call("192.0.2.2").await.status, 429);
    }
}

/// G9.
#[tokio::test]
async fn allow_and_deny_refuse_the_client_of_a_proxy_unless_proxies_are_declared() {
    let routes = json!([
        {"path": "/office", "status": 200, "allow": "127.0.0.0/8"},
        {"path": "/shop", "status": 200, "deny": "192.0.2.0/24"},
        {"path": "/news", "status": 200, "allow": "::/0"},
    ]);
    for (proxies, expected) in [
        (None, [403, 403, 200]),
        (Some("127.0.0.1"), [403, 200, 200]),
        (Some("none"), [200, 200, 200]),
    ] {
        let mut options = Options::default();
        if let Some(networks) = proxies {
            options = options.with_trusted_proxies(networks);
        }
        let gateway = TestGateway::start_with(options).await;
        gateway.set_routes(routes.clone());

        for (path, status) in ["/office", "/shop", "/news"].into_iter().zip(expected) {
            let proxied = gateway.get(path, &[("x-forwarded-for", "203.0.113.5")]);
            assert_eq!(proxied.await.status, status, "{path} with {proxies:?}");
            assert_eq!(gateway.get(path, &[]).await.status, 200, "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_by_a_header_ignores_the_port_of_an_address() {
    let limit = json!({"rate": "1/24h", "by": {"header": "x-client"}});
    let policies = json!([{"path": "/ping", "limits": [limit]}]);
    let gateway = start(json!([]), policies, None).await;
    for (forwarded, status) in [
        ("203.0.113.7", 200),
        ("203.0.113.7:50001", 429),
        ("203.0.113.8:50001, 10.0.0.5", 200),
        ("203.0.113.8:50002, 10.0.0.5:80", 429),
        ("2001:db8::1", 200),
        ("[2001:DB8::2]:50001", 429),
        ("key:1", 200),
        ("key:2", 200),
    ] {
        let headers = [("x-client", forwarded)];
        let response = send(&gateway, "GET /ping", &headers, "").await;
        assert_eq!(response.status, status, "{forwarded}");
    }
}
