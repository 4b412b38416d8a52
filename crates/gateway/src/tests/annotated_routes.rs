//! Routes that a built-in service declares in its `.proto` file.

use std::fs;

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_api::example::user_service_server::UserServiceServer;
use catena_app::Service;
use framework::wait_until;
use serde_json::{Value, json};

use super::fixture::{
    STEP_TIMEOUT, TestGateway,
    fake_users::Users,
    http_client::{Client, Version},
};
use crate::{LiveFeatureSettings, annotated_routes};

const USERS: &[&str] = &["example.UserService"];

const ROUTES: &str = r#"
    get: "/v1/people/{user_id}"
    additional_bindings { post: "/v1/people/{user_id}:greet" body: "*" response_body: "name" }
    additional_bindings { put: "/v1/people/{filter.text}" body: "filter" }
    additional_bindings { delete: "/v1/{user_id=teams/*}" }"#;

/// The descriptors of a service that is compatible with `example.UserService`, and of another one.
fn descriptors(annotation: &str) -> Vec<u8> {
    let source = r#"
        syntax = "proto3";
        package example;
        import "google/api/annotations.proto";
        import "google/protobuf/timestamp.proto";

        message Filter {
          string text = 1;
          Filter not = 2;
        }
        message UserRequest {
          string user_id = 1; // The number of a user.
          Filter filter = 2;
          map<string, int32> limits = 3;
        }
        // A user.
        message UserResponse {
          string name = 1;
          int32 age = 2;
          int64 id = 3;
          repeated UserResponse friends = 4;
          google.protobuf.Timestamp born_at = 5;
        }
        service UserService {
          // Reads a user.
          //
          // Fails for other numbers.
          rpc GetUser (UserRequest) returns (UserResponse) { option (google.api.http) = { ROUTES }; }
        }
        service Other {
          rpc Watch (Filter) returns (stream Filter) { option (google.api.http) = { get: "/v1/other" }; }
          rpc Talk (stream Filter) returns (Filter) { option (google.api.http) = { post: "/v1/talk" }; }
        }"#;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("people.proto");
    fs::write(&file, source.replace("ROUTES", annotation)).unwrap();
    let shared = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto");
    let mut compiler = protox::Compiler::new([folder.path(), shared.as_ref()]).unwrap();
    compiler.include_imports(true).include_source_info(true);
    compiler
        .open_file(file)
        .unwrap()
        .encode_file_descriptor_set()
}

/// Starts the service without reflection, and serves its routes.
async fn serve(gateway: &TestGateway) -> Client {
    let features = &gateway.features;
    features
        .serve_annotated("people", &descriptors(ROUTES), USERS)
        .unwrap();
    let service = Service::new("people").grpc(UserServiceServer::new(Users));
    let service = service.listen("127.0.0.1:0", "--listen");
    gateway.app.start(service).await.unwrap();
    let channel = gateway.app.channel("people").unwrap();
    let is_known = async || channel.instances().first().map(|_| ());
    wait_until("the service is registered", STEP_TIMEOUT, is_known)
        .await
        .unwrap();
    Client::connect(Version::Http1, gateway.address()).await
}

#[tokio::test]
async fn annotated_methods_are_served_unless_a_route_is_configured() {
    let gateway = TestGateway::start().await;
    let mut client = serve(&gateway).await;
    let user = client.call("GET", "/v1/people/7", None).await;
    let expected = json!({"name": "Alice", "age": 0, "id": "0", "friends": []});
    assert_eq!(user.json()["data"], expected, "{user:?}");
    for (method, path, reason) in [
        ("GET", "/v1/people/8", "USER_NOT_FOUND"),
        ("DELETE", "/v1/people/7", "METHOD_NOT_ALLOWED"),
        ("GET", "/v1/other", "ROUTE_NOT_FOUND"),
    ] {
        assert_eq!(
            client.call(method, path, None).await.reason(),
            reason,
            "{path}"
        );
    }
    let metrics = gateway.metrics();
    assert!(metrics.contains(r#""/v1/people/{user_id}""#), "{metrics}");

    let greeting = client.call("POST", "/v1/people/7:greet", Some("{}")).await;
    assert_eq!(greeting.json()["data"], "Alice");

    let route = json!({"path": "/v1/people/{id}", "methods": ["GET"], "service": "people", "grpc": "a.B/C"});
    gateway.set_routes(json!([route]));
    let configured = client.call("GET", "/v1/people/7", None).await;
    assert_eq!(configured.reason(), "UNKNOWN_METHOD");
    let greeting = client.call("POST", "/v1/people/7:greet", Some("{}")).await;
    assert_eq!(greeting.reason(), "METHOD_NOT_ALLOWED");
}

#[tokio::test]
async fn a_get_is_retried_and_a_post_is_not() {
    let gateway = TestGateway::start().await;
    let mut client = serve(&gateway).await;
    for (method, path, body, status) in [
        ("GET", "/v1/people/flaky1", None, 200),
        ("POST", "/v1/people/flaky2:greet", Some("{}"), 503),
    ] {
        assert_eq!(client.call(method, path, body).await.status, status);
    }
}

#[tokio::test]
async fn the_rule_for_a_grpc_method_protects_its_rest_paths() {
    let gateway = TestGateway::with_authentication().await;
    let routes = json!([
        {"path": "/watch", "service": "other", "grpc": "example.Other/Watch"},
        {"path": "/open", "service": "other", "grpc": "example.Other/Watch"},
        {"path": "/v1/other", "service": "other", "grpc": "annotated"},
    ]);

    let sets = json!({"other": BASE64_STANDARD.encode(descriptors(ROUTES))});
    gateway.features.apply(&LiveFeatureSettings {
        routes: serde_json::from_value(routes).unwrap(),
        descriptor_sets: serde_json::from_value(sets).unwrap(),
        ..LiveFeatureSettings::default()
    });

    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let anonymous = client.call("GET", "/open", None).await;
    assert_eq!(anonymous.reason(), "TOKEN_MISSING");

    let (user, admin) = (
        gateway.log_in("ann", &[]).await,
        gateway.log_in("bob", &["admin"]).await,
    );
    for path in ["/watch", "/open", "/v1/other"] {
        let headers = [("authorization", user.as_str())];
        let refused = client.call_with("GET", path, &headers, "").await;
        assert_eq!(refused.reason(), "SCOPE_MISSING", "{path}");
        let headers = [("authorization", admin.as_str())];
        let passed = client.call_with("GET", path, &headers, "").await;
        assert!(passed.body.contains("NO_INSTANCE"), "{passed:?}");
    }
}

#[tokio::test]
async fn annotated_routes_have_tokens_policies_and_jobs() {
    let gateway = TestGateway::with_authentication().await;
    let mut client = serve(&gateway).await;
    let anonymous = client.call("GET", "/v1/people/7", None).await;
    assert_eq!(anonymous.reason(), "TOKEN_MISSING");

    gateway.set_policies(json!({"paths": [{"path": "/v1/{*rest}", "respond-async": true}]}));
    let token = gateway.log_in("ann", &[]).await;
    let headers = [
        ("authorization", token.as_str()),
        ("prefer", "respond-async"),
        ("content-type", "application/json"),
    ];
    let accepted = client
        .call_with("POST", "/v1/people/7:greet", &headers, "{}")
        .await;
    assert_eq!(accepted.status, 202, "{accepted:?}");
    let job = accepted.headers["location"].to_str().unwrap();
    wait_until("the job has its response", STEP_TIMEOUT, async || {
        let state = client.call_with("GET", job, &headers[..1], "").await;
        state.body.contains("Alice").then_some(())
    })
    .await
    .unwrap();

    gateway
        .set_policies(json!({"paths": [{"path": "/v1/people/{id}", "limits": [{"rate": "1/h"}]}]}));
    for status in [200, 429] {
        let response = client
            .call_with("GET", "/v1/people/7", &headers[..1], "")
            .await;
        assert_eq!(response.status, status);
    }
}

#[tokio::test]
async fn description_comes_from_the_descriptors() {
    let gateway = TestGateway::with_authentication().await;
    let all = [USERS[0], "example.Other"];
    gateway
        .features
        .serve_annotated("people", &descriptors(ROUTES), &all)
        .unwrap();

    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let document = client.call("GET", "/openapi.json", None).await;
    for reference in document.body.split(r##""$ref":"#"##).skip(1) {
        let (pointer, _) = reference.split_once('"').unwrap();
        assert!(document.json().pointer(pointer).is_some(), "{pointer}");
    }

    let document = document.json();
    let operation = |method: &str, path: &str| &document["paths"][path][method];
    let parameters = |method: &str, path: &str| {
        let parameters = operation(method, path)["parameters"].as_array().unwrap();
        Value::from_iter(parameters.iter().map(|one| one["name"].clone()))
    };

    let path = "/v1/people/{user_id}";
    let query = json!(["user_id", "filter.text", "filter.not.text", "limits"]);
    assert_eq!(parameters("get", path), query);
    assert_eq!(
        parameters("put", path),
        json!(["user_id", "userId", "limits"])
    );
    assert_eq!(parameters("delete", "/v1/teams/{segment1}")[0], "segment1");

    let get = operation("get", path);
    assert_eq!(get["summary"], "Reads a user.");
    assert_eq!(get["description"], "Fails for other numbers.");
    assert_eq!(get["parameters"][0]["description"], "The number of a user.");
    assert_eq!(get["security"], json!([{"token": []}]));
    assert_ne!(get["operationId"], operation("put", path)["operationId"]);

    let user = json!({"$ref": "#/components/schemas/example.UserResponse"});
    let body = &get["responses"]["200"]["content"]["application/json"];
    assert_eq!(body["schema"]["properties"]["data"], user);

    let expected = json!({"type": "object", "description": "A user.", "properties": {
        "name": {"type": "string"},
        "age": {"type": "integer", "format": "int32"},
        "id": {"type": "string", "format": "int64"},
        "friends": {"type": "array", "items": user},
        "bornAt": {"type": "string", "format": "date-time"}
    }});
    assert_eq!(
        document["components"]["schemas"]["example.UserResponse"],
        expected
    );

    let stream = &operation("get", "/v1/other")["responses"]["200"];
    assert!(stream["content"]["text/event-stream"].is_object());
    assert!(operation("get", "/v1/talk")["responses"]["101"].is_object());
}

#[tokio::test]
async fn invalid_annotations_are_refused() {
    let gateway = TestGateway::start().await;
    let twice = r#"get: "/a/{user_id}" additional_bindings { get: "/a/*" }"#;
    for (annotation, expected) in [
        (r#"get: "a""#, "not a valid path"),
        (r#"get: "/a/{id}""#, r#"UserRequest has no field "id""#),
        (r#"put: "/a" body: "user""#, r#"has no field "user""#),
        (r#"get: "/jobs/{user_id}""#, "would hide"),
        (twice, "both declare GET"),
    ] {
        let served = gateway
            .features
            .serve_annotated("people", &descriptors(annotation), USERS);
        let error = served.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn routes_are_listed_for_the_given_services() {
    let listed = annotated_routes(&descriptors(r#"get: "/a""#), USERS).unwrap();
    let expected = ["GET", "/a", "example.UserService/GetUser"].map(str::to_owned);
    assert_eq!(listed, [expected.into()]);
    assert_eq!(
        annotated_routes(catena_api::SERVICES, USERS),
        Ok(Vec::new())
    );
    assert!(annotated_routes(catena_api::SERVICES, &["example.Other"]).is_err());
}
