//! The gateway in place of a project's own: its tokens, its user ids and its registrations.

use std::{convert::Infallible, fs};

use axum::{Router, body::Body, response::Response};
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use bytes::Bytes;
use catena_app::auth::AuthSettings;
use catena_client::request;
use http::HeaderMap;
use http_body_util::{BodyExt, Full};
use ring::hmac;
use serde_json::{Value, json};

use super::fixture::{SECRET, TestGateway, loopback};
use crate::LiveFeatureSettings;

const APPLICATION_SECRET: &str = "todo";

/// Larger than a float can hold exactly.
const USER: i64 = 9_007_199_254_740_993;

const PROTO: &str = r#"
    syntax = "proto3";
    package todo;
    message Task {
      int64 user_id = 1;
      string title = 2;
      Task parent = 3;
      repeated int64 readers = 4;
      oneof author { int64 author_id = 5; string author_name = 6; }
    }
    service Tasks { rpc Echo (Task) returns (Task); }"#;

fn application() -> Value {
    let key =
        json!({"id": "1", "algorithm": "HS256", "key": APPLICATION_SECRET, "allow-short": true});
    json!({"issuer": "todo", "application": true, "subject-claim": "user_id", "keys": [key]})
}

fn auth_settings(application: &Value) -> serde_json::Result<AuthSettings> {
    let key = json!({"id": "one", "algorithm": "HS256", "key": SECRET});
    let own = json!({"issuer": "test", "audience": "test", "keys": [key]});
    let access = json!([{"path": "/open", "public": true}]);
    serde_json::from_value(json!({"issuers": [application, own], "access": access, "login": {}}))
}

/// A token as golang-jwt signs it.
fn token(mut claims: Value) -> String {
    claims["exp"] = json!(catena_util::now_ms() / 1000 + 3600);
    let encode = |part: Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
    let message = format!(
        "{}.{}",
        encode(json!({"alg": "HS256", "typ": "JWT"})),
        encode(claims)
    );

    let key = hmac::Key::new(hmac::HMAC_SHA256, APPLICATION_SECRET.as_bytes());
    let signature = hmac::sign(&key, message.as_bytes());
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

/// Answers a gRPC call with its own message.
async fn echo(message: Bytes) -> Response {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    let body = Full::new(message).with_trailers(async { Some(Ok::<_, Infallible>(trailers)) });
    let response = Response::builder().header("content-type", "application/grpc");
    response.body(Body::new(body)).unwrap()
}

/// Starts a server, and registers it as the service `/task` with this protocol.
async fn register(gateway: &TestGateway, protocol: &str, router: Router) {
    let listener = loopback().await;
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async { axum::serve(listener, router).await.unwrap() });

    let value = json!({"name": "task", "addr": address, "protocol": protocol, "weight": 0});
    let put = request::put(format!("/task/{address}"), value.to_string());
    gateway.app.kv().put(put).await.unwrap();
}

/// A gateway whose routes call `Echo` with these options.
async fn start(options: Value) -> TestGateway {
    let gateway = TestGateway::with_authentication().await;
    let settings = auth_settings(&application()).unwrap();
    gateway.app.authenticator().unwrap().apply(settings);
    // The registration is wrong, so the routes need their `protocol`.
    register(&gateway, "http", Router::new().fallback(echo)).await;

    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("todo.proto"), PROTO).unwrap();
    let mut compiler = protox::Compiler::new([folder.path()]).unwrap();
    let set = compiler
        .open_file("todo.proto")
        .unwrap()
        .encode_file_descriptor_set();

    let routes = ["/tasks", "/tasks/{userId}", "/open"].map(|path| {
        let mut route = options.clone();
        route["path"] = json!(path);
        route["service"] = json!("/task");
        route["protocol"] = json!("grpc");
        route["grpc"] = json!("todo.Tasks/Echo");
        route
    });
    gateway.configure(
        json!({"routes": routes, "descriptor-sets": {"/task": BASE64_STANDARD.encode(set)}}),
    );
    gateway
}

async fn post(gateway: &TestGateway, target: &str, token: &str, body: &str) -> (u16, Value) {
    let headers = [
        ("authorization", token),
        ("content-type", "application/json"),
    ];
    let response = gateway
        .client()
        .await
        .call_with("POST", target, &headers, body)
        .await;
    (response.status, response.json())
}

#[tokio::test]
async fn no_request_overrides_a_field_from_the_token() {
    let fields = json!({"user_id": "user_id", "parent.userId": "user_id", "readers": "user_id", "author_id": "user_id"});
    let gateway = start(json!({"from-token": fields})).await;
    let token = token(json!({"user_id": USER}));
    let user = json!(USER.to_string());

    for path in ["/tasks", "/tasks/8"] {
        for query in [
            "",
            "user_id=8",
            "userId=8&parent.user_id=8",
            "readers[]=8",
            "author_name=x",
        ] {
            for body in [
                "",
                r#"{"user_id":8,"userId":9,"readers":[8]}"#,
                r#"{"user\u005fid":8,"parent":{"user_id":8},"authorName":"x"}"#,
                r#"{"userId":null,"parent":null}"#,
            ] {
                let (status, json) = post(&gateway, &format!("{path}?{query}"), &token, body).await;
                let task = &json["data"];
                let case = format!("{path}?{query} {body}: {json}");
                assert_eq!(status, 200, "{case}");
                assert_eq!(
                    [
                        &task["userId"],
                        &task["parent"]["userId"],
                        &task["authorId"]
                    ],
                    [&user; 3],
                    "{case}"
                );
                assert_eq!(task["readers"], json!([user]), "{case}");
            }
        }
    }
}

#[tokio::test]
async fn service_is_not_called_without_the_claim_or_the_field() {
    let valid = token(json!({"user_id": 7}));
    let gateway = start(json!({"from-token": {"user_id": "user_id"}})).await;
    for (path, token) in [
        ("/open", String::new()),
        ("/tasks", gateway.token(&["admin"]).await),
        ("/tasks", token(json!({"user_id": 7.5}))),
        (
            "/tasks",
            token(json!({"user_id": 7, "iss": "test", "aud": "test", "sub": "ann"})),
        ),
    ] {
        assert_eq!(
            post(&gateway, path, &token, "{}").await.0,
            401,
            "{path} {token}"
        );
    }

    assert_eq!(
        post(&gateway, "/open", &valid, "{}").await.1["data"]["userId"],
        "7"
    );

    let gateway = start(json!({"from-token": {"usr_id": "user_id"}})).await;
    assert_eq!(post(&gateway, "/tasks", &valid, "{}").await.0, 500);
}

#[tokio::test]
async fn unknown_fields_are_refused_on_request() {
    let token = format!("Bearer {}", token(json!({"user_id": 7})));
    let gateway = start(json!({"unknown-fields": "refuse"})).await;
    assert_eq!(
        post(&gateway, "/tasks", &token, r#"{"title":"a"}"#).await.0,
        200
    );

    let (status, json) = post(&gateway, "/tasks", &token, r#"{"parent":{"name":"a"}}"#).await;
    assert_eq!(
        (status, &json["details"][0]["field"]),
        (400, &json!("parent.name"))
    );
}

#[tokio::test]
async fn tokens_of_an_application_grant_no_scope_and_its_key_signs_nothing() {
    let gateway = start(json!({})).await;
    let authenticator = gateway.app.authenticator().unwrap();
    let claims = json!({"user_id": 7, "iss": "todo", "aud": "any", "scope": "admin"});
    let identity = authenticator.verify(&token(claims)).await.unwrap();
    assert_eq!((identity.issuer(), identity.subject()), ("todo", "7"));
    assert!(identity.scopes().is_empty());

    let own = gateway.log_in("ann", &["admin"]).await;
    let own = authenticator
        .verify(own.trim_start_matches("Bearer "))
        .await;
    assert_eq!(own.unwrap().issuer(), "test");
}

/// T2.
#[tokio::test]
async fn customer_and_account_with_one_name_are_different_users() {
    let gateway = start(json!({"from-token": {"title": "sub"}})).await;
    let authenticator = gateway.app.authenticator().unwrap();
    let customer = |name| format!("Bearer {}", token(json!({"user_id": name})));

    for (token, user_id, in_shop) in [
        (customer("ann"), "ann", "todo|ann"),
        (customer("test|ann"), "todo|test|ann", "todo|test|ann"),
        (gateway.log_in("ann", &[]).await, "test|ann", "ann"),
        (
            gateway.log_in("todo|ann", &[]).await,
            "test|todo|ann",
            "test|todo|ann",
        ),
    ] {
        let (_, echoed) = post(&gateway, "/tasks", &token, "{}").await;
        assert_eq!(echoed["data"]["title"], user_id);

        let token = token.trim_start_matches("Bearer ");
        let identity = authenticator.verify(token).await.unwrap();
        let mut headers = HeaderMap::new();
        identity.set_headers(&mut headers);
        assert_eq!(headers["x-user-id"], user_id);

        let is_first = authenticator.is_of_first_issuer(&identity).unwrap();
        assert_eq!(identity.user_id_as(is_first), in_shop);
    }
}

#[test]
fn settings_that_cannot_work_are_refused() {
    for (key, value, expected) in [
        ("issuer", json!("test"), "of its own"),
        ("application", json!(false), "`audience`"),
        ("scope-claims", json!("roles"), "grant no scope"),
        ("keys", json!([]), "`keys`"),
    ] {
        let mut issuer = application();
        issuer[key] = value;
        let error = auth_settings(&issuer).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }

    for mut route in [
        json!({"service": "a", "from-token": {"id": "sub"}}),
        json!({"service": "a", "unknown-fields": "refuse"}),
        json!({"url": "http://127.0.0.1:1", "protocol": "http"}),
        json!({"service": "a", "grpc": "a.B/C", "protocol": "http"}),
        json!({"service": "a", "grpc": "a.B/C", "from-token": null}),
        json!({"service": "a", "grpc": "a.B/C", "from-token": {"id": "{sub}"}}),
    ] {
        route["path"] = json!("/a");
        let settings = serde_json::from_value::<LiveFeatureSettings>(json!({"routes": [route]}));
        assert!(settings.is_err(), "{route}");
    }
}

#[tokio::test]
async fn route_names_the_protocol_that_a_registration_leaves_out() {
    let gateway = TestGateway::start().await;
    register(&gateway, "", Router::new().fallback(async || "page")).await;
    gateway.set_routes(json!([
        {"path": "/named", "service": "/task", "protocol": "HTTP"},
        {"path": "/unnamed", "service": "/task"},
    ]));

    gateway.wait_for("/named").await;
    let mut client = gateway.client().await;
    assert_eq!(client.call("GET", "/named", None).await.status, 200);
    assert_eq!(client.call("GET", "/unnamed", None).await.status, 503);
}

#[tokio::test]
async fn token_in_the_header_of_its_issuer_replaces_authorization() {
    let gateway = TestGateway::with_authentication().await;
    let issuer = json!({
        "issuer": "todo", "application": true, "subject-claim": "user_id", "token-header": "X-Token",
        "keys": [{"id": "1", "algorithm": "HS256", "key": APPLICATION_SECRET, "allow-short": true}]
    });
    let settings = serde_json::from_value(
        json!({"issuers": [issuer], "access": [{"path": "/open", "public": true}]}),
    );
    gateway
        .app
        .authenticator()
        .unwrap()
        .apply(settings.unwrap());
    let show = async |headers: HeaderMap| format!("{:?}", headers.get("authorization"));
    register(&gateway, "http", Router::new().fallback(show)).await;
    gateway.set_routes(json!([{"path": "/{page}", "service": "/task"}]));
    gateway.wait_for("/open").await;

    let valid = &*token(json!({"user_id": 7}));
    for (headers, status) in [
        (vec![("x-token", valid)], 200),
        (
            vec![("x-token", valid), ("authorization", "Bearer a.b.c")],
            200,
        ),
        (vec![("x-token", "null"), ("authorization", valid)], 200),
        (vec![("x-token", "a.b.c"), ("authorization", valid)], 401),
        (vec![("x-token", valid), ("x-token", "a.b.c")], 401),
        (vec![("x-other", valid)], 401),
    ] {
        let response = gateway
            .client()
            .await
            .call_with("GET", "/own", &headers, "")
            .await;
        assert_eq!(response.status, status, "{headers:?}");
        assert_eq!(response.body.contains(valid), status == 200, "{response:?}");
    }
}

#[tokio::test]
async fn no_spelling_of_gin_overrides_a_field_from_the_token() {
    let fields = json!({"user_id": "user_id", "readers": "user_id", "parent.readers": "user_id"});
    let gateway = start(json!({"from-token": fields, "conventions": "gin"})).await;
    let token = token(json!({"user_id": 7}));

    for query in [
        "",
        "USERID=8&Readers[0]=8",
        "Parent=%7B%22READERS%22:[8]%7D",
        "parent[readers]=8",
    ] {
        for body in [
            "",
            r#"{"User_Id":8,"READERS":[8],"PARENT":{"Readers":[8]}}"#,
        ] {
            let (_, task) = post(&gateway, &format!("/tasks?{query}"), &token, body).await;
            let found = json!([task["user_id"], task["readers"], task["parent"]["readers"]]);
            assert_eq!(found, json!([7, [7], [7]]), "{query} {body}: {task}");
        }
    }
}

#[tokio::test]
async fn parameters_of_a_search_form_are_read_or_refused() {
    let gateway = start(json!({"unknown-fields": "refuse"})).await;
    let token = token(json!({"user_id": 7}));

    for (query, pointer, expected) in [
        ("user_id=&readers=&_t=1767", "/data/userId", json!("0")),
        (
            "readers[1]=5&readers[0]=4",
            "/data/readers",
            json!(["4", "5"]),
        ),
        ("parent[user_id]=4", "/data/parent/userId", json!("4")),
        ("UserID=4", "/code", json!(400)),
        ("parent.UserID=4", "/code", json!(400)),
        ("user_id[gte]=4", "/code", json!(400)),
        ("readers[0][id]=4", "/code", json!(400)),
    ] {
        let (_, json) = post(&gateway, &format!("/tasks?{query}"), &token, "").await;
        assert_eq!(json.pointer(pointer), Some(&expected), "{query}: {json}");
    }
}
