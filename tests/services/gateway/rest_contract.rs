//! Properties of the REST API that clients rely on.

use axum::Router;
use catena_app::Service;
use serde_json::json;

use crate::fixture::{
    Options, TestGateway, Transport,
    http_client::{Client, Version},
};

async fn client(gateway: &TestGateway) -> Client {
    Client::connect(Version::Http1, gateway.address()).await
}

/// Every response, errors included, has the envelope with `code`, `message` and `data`.
#[tokio::test]
async fn every_response_has_the_envelope() {
    let gateway = TestGateway::start().await;
    let mut client = client(&gateway).await;
    let body = json!({"name": "a", "email": "a@b.c"}).to_string();
    for (method, path, body) in [
        ("GET", "/ping", None),
        ("POST", "/users", Some(body.as_str())),
        ("POST", "/users", Some(body.as_str())),
        ("GET", "/user/1", None),
        ("GET", "/user/2", None),
        ("GET", "/users", None),
        ("GET", "/nowhere", None),
        ("GET", "/trouble/panic", None),
    ] {
        let response = client.call(method, path, body).await;
        let text = &response.body;
        let keys = [r#"{"code":"#, r#","message":"#, r#","data":"#].map(|key| text.find(key));
        assert!(
            keys.is_sorted() && keys.iter().all(Option::is_some),
            "{path}: {text}"
        );
        assert_eq!(response.json()["code"], response.status);
    }

    let ping = client.call("GET", "/ping", None).await.body;
    assert_eq!(
        ping,
        r#"{"code":200,"message":"success","data":{"message":"pong"}}"#
    );
}

/// Responses contain no details of internal errors.
#[tokio::test]
async fn internal_errors_are_not_revealed() {
    let gateway = TestGateway::start().await;
    let mut client = client(&gateway).await;
    let url = format!(
        "sqlite:{}",
        gateway.directory.path().join("users.db").display()
    );
    let pool = sqlx::SqlitePool::connect(&url).await.unwrap();
    sqlx::query("DROP TABLE users")
        .execute(&pool)
        .await
        .unwrap();

    for path in ["/user/1", "/users", "/trouble/panic"] {
        let response = client.call("GET", path, None).await;
        assert_eq!(
            (response.status, response.reason().as_str()),
            (500, "INTERNAL"),
            "{path}"
        );
        for word in ["users", "table", "sql", "secret", "panic"] {
            assert!(!response.body.contains(word), "{path}: {}", response.body);
        }
    }
}

/// An address in use and a database that cannot be opened are returned as errors.
#[tokio::test]
async fn startup_failures_are_returned_as_errors() {
    let gateway = TestGateway::start().await;
    let taken = gateway.address().to_string();
    let service = Service::new("other")
        .http(Router::new())
        .listen(&taken, "--listen")
        .without_registration();
    let Err(error) = gateway.app.start(service).await else {
        panic!("two services listen on {taken}");
    };
    let expected = format!("cannot listen on {taken}");
    assert!(error.to_string().starts_with(&expected), "{error}");

    let missing =
        catena_services::user::UserStore::open("sqlite:/nowhere/at/all.db", Default::default())
            .await;
    assert!(
        missing
            .unwrap_err()
            .to_string()
            .contains("cannot open the database")
    );
}

/// An age of 0 is stored as 0, a missing one as null.
#[tokio::test]
async fn age_zero_differs_from_missing_age() {
    let gateway = TestGateway::start().await;
    let mut client = client(&gateway).await;
    for (email, age) in [("a@b.c", json!(0)), ("d@e.f", json!(null))] {
        let body = json!({"name": "a", "email": email, "age": age}).to_string();
        assert_eq!(
            client.call("POST", "/users", Some(&body)).await.json()["data"]["age"],
            age
        );
    }
    let absent = json!({"name": "a", "email": "g@h.i"}).to_string();
    assert!(client.call("POST", "/users", Some(&absent)).await.json()["data"]["age"].is_null());
}

/// A client that asks for Chinese gets the article's validation messages.
#[tokio::test]
async fn validation_messages_are_in_chinese_on_request() {
    for transport in [Transport::Local, Transport::Channel] {
        let gateway = TestGateway::start_with(Options {
            age_min: 18,
            transport,
            ..Options::default()
        })
        .await;
        let mut client = client(&gateway).await;

        let headers = [
            ("content-type", "application/json"),
            ("accept-language", "zh"),
        ];

        let minor = json!({"name": "a", "email": "a@b.c", "age": 17}).to_string();
        let response = client.call_with("POST", "/users", &headers, &minor).await;
        assert_eq!(
            response.json()["details"],
            json!([{"field": "age", "rule": "gte", "message": "年龄不能小于18"}])
        );

        let blank = json!({"name": " ", "email": "a@b.c"}).to_string();
        let response = client.call_with("POST", "/users", &headers, &blank).await;
        assert_eq!(response.json()["details"][0]["message"], "用户名不能为空");

        let response = client.call("POST", "/users", Some(&blank)).await;
        assert_eq!(
            response.json()["details"][0]["message"],
            "name must not be blank"
        );
    }
}
