//! `/openapi.json` describes what the routes really do.

use std::collections::BTreeSet;

use catena_config::center::schema::{Coercion, Schema};
use serde_json::{Value, json};

use super::{
    fixture::{
        TestGateway,
        http_client::{Client, Response, VERSIONS, Version},
    },
    request_table::ROWS,
};

/// The description that a gateway serves.
struct Description(Value);

impl Description {
    async fn read(client: &mut Client) -> Self {
        let response = client.call("GET", "/openapi.json", None).await;
        assert_eq!(response.headers["content-type"], "application/json");
        Self(response.json())
    }

    /// All operations: method, path and description.
    fn operations(&self) -> impl Iterator<Item = (String, &str, &Value)> {
        let paths = self.0["paths"].as_object().unwrap().iter();
        paths.flat_map(|(path, methods)| {
            let methods = methods.as_object().unwrap().iter();
            methods
                .map(move |(method, operation)| (method.to_uppercase(), path.as_str(), operation))
        })
    }

    /// The operation of a request. The path with the fewest parameters applies.
    fn operation(&self, method: &str, path: &str) -> Option<&Value> {
        let (path, _) = path.split_once('?').unwrap_or((path, ""));
        let matches = |pattern: &str| {
            let (pattern, path) = (pattern.split('/'), path.split('/'));
            pattern.clone().count() == path.clone().count()
                && pattern
                    .zip(path)
                    .all(|(pattern, path)| pattern.starts_with('{') || pattern == path)
        };
        self.operations()
            .filter(|(known, pattern, _)| known == method && matches(pattern))
            .min_by_key(|(_, pattern, _)| pattern.matches('{').count())
            .map(|(.., operation)| operation)
    }

    /// The response of an operation with this status.
    fn response(&self, operation: &Value, status: u16) -> Value {
        let response = &operation["responses"][status.to_string()];
        match response["$ref"].as_str() {
            Some(reference) => {
                let pointer = reference.trim_start_matches('#');
                self.0.pointer(pointer).unwrap().clone()
            }
            None => response.clone(),
        }
    }

    /// Whether the description of an operation names this error.
    fn has_error(&self, operation: &Value, status: u16, reason: &str) -> bool {
        let about = self.response(operation, status)["description"].clone();
        let about = about.as_str().unwrap_or_default();
        about.contains(&format!("`{reason}`"))
    }

    /// Checks that the description has the status and the body of a response.
    fn check(&self, operation: &Value, response: &Response) {
        let described = self.response(operation, response.status);
        assert!(described.is_object(), "not described: {response:?}");

        let schema = &described["content"]["application/json"]["schema"];
        if schema["$ref"].is_string() {
            let reason = response.reason();
            assert!(
                self.has_error(operation, response.status, &reason),
                "not described: {response:?}"
            );
        } else if !schema.is_null() {
            let schema = without_formats(schema).to_string();
            let schema = Schema::parse(schema.as_bytes()).unwrap();
            let violations = schema.check(&response.json(), Coercion::None);
            assert!(violations.is_empty(), "{violations:?}: {response:?}");
        }
    }
}

/// A schema without the keyword `format`, which [`Schema`] does not know. Properties of this name
/// have a schema as their value.
fn without_formats(schema: &Value) -> Value {
    match schema {
        Value::Object(keywords) => {
            let known = keywords
                .iter()
                .filter(|(name, value)| *name != "format" || !value.is_string());
            let known = known.map(|(name, value)| (name.clone(), without_formats(value)));
            Value::Object(known.collect())
        }
        other => other.clone(),
    }
}

/// A path with values in place of its parameters.
fn example(path: &str) -> String {
    let segments = path.split('/').map(|segment| match segment {
        "{id}" | "{version}" => "1",
        "{doc}" => "app.toml",
        segment if segment.starts_with('{') => "some",
        segment => segment,
    });
    segments.collect::<Vec<_>>().join("/")
}

/// Whether the response is a stream, which does not end.
fn is_stream(operation: &Value) -> bool {
    let content = &operation["responses"]["200"]["content"];
    content["text/event-stream"].is_object()
}

async fn clients_of_both_ports(gateway: &TestGateway) -> Vec<Client> {
    let mut clients = Vec::new();
    for address in [gateway.address(), gateway.admin_address()] {
        for version in VERSIONS {
            clients.push(Client::connect(version, address).await);
        }
    }
    clients
}

#[tokio::test]
async fn every_described_route_is_served() {
    let gateway = TestGateway::start().await;
    for mut client in clients_of_both_ports(&gateway).await {
        let description = Description::read(&mut client).await;
        for (method, path, operation) in description.operations() {
            let path = example(path);
            let body = operation["requestBody"].is_object().then_some("{}");
            if is_stream(operation) {
                continue;
            }

            let response = client.call(&method, &path, body).await;
            let reason = match response.headers.get("content-type") {
                Some(kind) if kind == "application/json" => response.reason(),
                _ => String::new(),
            };
            let is_served = reason != "ROUTE_NOT_FOUND" && reason != "METHOD_NOT_ALLOWED";
            assert!(is_served, "{method} {path}");
            description.check(operation, &response);
        }
    }
}

#[tokio::test]
async fn every_method_is_described() {
    let gateway = TestGateway::start().await;
    for mut client in clients_of_both_ports(&gateway).await {
        let description = Description::read(&mut client).await;
        for (path, methods) in description.0["paths"].as_object().unwrap() {
            let options = client.call("OPTIONS", &example(path), None).await;
            let allowed = options.headers["allow"].to_str().unwrap();
            let mut allowed: BTreeSet<_> = allowed.split(',').map(str::to_lowercase).collect();
            allowed.remove("head");
            let described: BTreeSet<_> = methods.as_object().unwrap().keys().cloned().collect();
            assert_eq!(allowed, described, "{path}");
        }
    }
}

#[tokio::test]
async fn successful_responses_have_the_described_form() {
    let gateway = TestGateway::start().await;
    let user = json!({"name": "a", "email": "a@b.c", "age": 30});
    let document = json!({"content": "a = 1", "author": "ops"});
    let gray = json!({"rule": "some", "match": {"ids": ["one"]}, "content": "a = 2"});

    let none = Value::Null;
    let app = "/v1/config/default/shop";
    for (method, path, body) in [
        ("POST", "/users".to_owned(), &user),
        ("GET", "/users/1".to_owned(), &none),
        ("GET", "/user/1".to_owned(), &none),
        ("GET", "/users?limit=1".to_owned(), &none),
        ("PUT", "/users/1".to_owned(), &user),
        ("PATCH", "/users/1".to_owned(), &json!({"age": null})),
        ("GET", "/users/1".to_owned(), &none),
        ("DELETE", "/users/1".to_owned(), &none),
        ("GET", "/ping".to_owned(), &none),
        ("GET", "/healthz".to_owned(), &none),
        ("PUT", format!("{app}/app.toml"), &document),
        ("GET", format!("{app}/app.toml"), &none),
        ("GET", app.to_owned(), &none),
        ("GET", format!("{app}/listeners"), &none),
        ("GET", format!("{app}/app.toml/history"), &none),
        ("GET", format!("{app}/app.toml/history/1"), &none),
        ("POST", format!("{app}/app.toml/gray"), &gray),
        ("GET", format!("{app}/app.toml/gray"), &none),
        (
            "POST",
            format!("{app}/app.toml/gray/some/promote"),
            &json!({}),
        ),
        ("GET", format!("{app}/app.toml/diff?from=1&to=2"), &none),
        (
            "POST",
            format!("{app}/app.toml/rollback"),
            &json!({"to": 1}),
        ),
    ] {
        let mut client = if path.starts_with(app) {
            gateway.admin_client().await
        } else {
            gateway.client().await
        };
        let description = Description::read(&mut client).await;
        let operation = description.operation(method, &path).unwrap();
        let json = [
            ("content-type", "application/json"),
            ("if-none-match", "\"9\""),
        ];
        let (headers, body) = match body.is_null() {
            true => (&json[..0], String::new()),
            false => (&json[..], body.to_string()),
        };
        let response = client.call_with(method, &path, headers, &body).await;
        assert!(response.status < 300, "{method} {path}: {response:?}");
        description.check(operation, &response);
    }
}

/// The requests in `request_table.rs` cause the errors of the user API and of the middleware.
#[tokio::test]
async fn all_errors_are_described() {
    let gateway = TestGateway::start().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let description = Description::read(&mut client).await;

    let mut count = 0;
    for (method, path, _, _, status, reason) in ROWS {
        // Requests without a reason in the table get gRPC errors.
        if let Some(operation) = description
            .operation(method, path)
            .filter(|_| !reason.is_empty())
        {
            let is_described = description.has_error(operation, *status, reason);
            assert!(is_described, "{method} {path}: {status} {reason}");
            count += 1;
        }
    }
    assert!(count > 30, "only {count} requests are for described routes");
}

#[tokio::test]
async fn routes_need_a_token_if_the_description_says_so() {
    let gateway = TestGateway::with_authentication().await;
    for mut client in clients_of_both_ports(&gateway).await {
        let description = Description::read(&mut client).await;
        for (method, path, operation) in description.operations() {
            let body = operation["requestBody"].is_object().then_some("{}");
            let response = client.call(&method, &example(path), body).await;
            let security = operation["security"].as_array();
            // An empty item means that the token is optional.
            let needs_token = security.is_some_and(|items| !items.contains(&json!({})));
            let is_refused = response.status == 401 && response.reason() == "TOKEN_MISSING";
            assert_eq!(is_refused, needs_token, "{method} {path}: {response:?}");
        }
    }
}

#[tokio::test]
async fn the_documentation_page_loads_nothing_from_other_sites() {
    let gateway = TestGateway::start().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let page = client.call("GET", "/docs", None).await;
    let policy = page.headers["content-security-policy"].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'"), "{policy}");
    let script = client.call("GET", "/docs/page.js", None).await;
    for part in [page, script] {
        assert_eq!(part.status, 200);
        assert!(!part.body.contains("://"), "{}", part.body);
    }
}
