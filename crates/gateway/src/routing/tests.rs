//! Which route applies to a request, and which settings are refused.

use catena_config::{Config, ConfigOptions};
use http::{Request, request::Builder};
use serde_json::{Value, json};

use super::RoutingSettings;

fn settings(routes: Value) -> RoutingSettings {
    serde_json::from_value(routes).unwrap()
}

/// The service that gets a request.
fn service(settings: &RoutingSettings, request: Builder) -> Option<String> {
    let request = request.body(()).unwrap();
    let route = settings.find(&request)?;
    Some(route.rows()[0].target.clone())
}

#[test]
fn routes_with_more_conditions_come_first() {
    let settings = settings(json!([
        {"path": "/items/{id}", "service": "all"},
        {"path": "/items/{item}", "service": "canary", "headers": {"X-Canary": "1"}},
        {"path": "/items/{id}", "service": "beta", "headers": {"x-canary": "1"}, "cookies": {"beta": "yes"}},
        {"path": "/items/{id}", "service": "writes", "methods": ["post", "PUT"]},
    ]));

    let get = || Request::get("/items/7");
    for (request, expected) in [
        (get(), "all"),
        (get().header("x-canary", "0"), "all"),
        (get().header("x-canary", "1"), "canary"),
        (
            get()
                .header("x-canary", "1")
                .header("cookie", "a=b; beta=yes"),
            "beta",
        ),
        (Request::post("/items/7"), "writes"),
        (Request::delete("/items/7"), "all"),
    ] {
        assert_eq!(service(&settings, request).as_deref(), Some(expected));
    }
}

#[test]
fn other_requests_are_left_to_the_next_path() {
    let settings = settings(json!([
        {"path": "/shop/{*rest}", "service": "shop"},
        {"path": "/shop/orders", "service": "orders", "headers": {"x-canary": "1"}},
        {"path": "/shop/{page}", "service": "pages", "methods": ["GET"]},
    ]));

    let canary = Request::post("/shop/orders").header("x-canary", "1");
    for (request, expected) in [
        (canary, Some("orders")),
        (Request::get("/shop/orders"), Some("pages")),
        (Request::head("/shop/orders"), Some("pages")),
        (Request::post("/shop/orders"), Some("shop")),
        (Request::get("/shop"), Some("shop")),
        (Request::get("/other"), None),
    ] {
        assert_eq!(service(&settings, request).as_deref(), expected);
    }
}

#[test]
fn routes_for_a_host_come_first() {
    let settings = settings(json!([
        {"path": "/{*rest}", "service": "all", "headers": {"x-a": "1"}},
        {"path": "/{*rest}", "service": "domain", "host": "*.example.com"},
        {"path": "/{*rest}", "service": "shop", "host": "Shop.example.com"},
    ]));

    for (host, expected) in [
        ("shop.example.com:8080", Some("shop")),
        ("SHOP.EXAMPLE.COM", Some("shop")),
        ("a.b.example.com", Some("domain")),
        ("example.com", Some("all")),
        ("notexample.com", Some("all")),
    ] {
        let request = || Request::get("/").header("x-a", "1");
        let found = service(&settings, request().header("host", host));
        assert_eq!(found.as_deref(), expected, "{host}");
        let over_http2 = request().uri(format!("https://{host}/"));
        assert_eq!(
            service(&settings, over_http2).as_deref(),
            expected,
            "{host}"
        );
    }
}

#[test]
fn aliases_and_wildcard_methods_match() {
    let settings = settings(json!([
        {"path": "/shop/:id", "service": "item", "methods": ["*"]},
        {"path": "/files/**", "service": "files", "methods": ["PROPFIND"]},
    ]));
    assert_eq!(settings.warnings(), []);
    let propfind = Request::builder().method("PROPFIND").uri("/files/a/b");
    for (request, expected) in [(Request::delete("/shop/7"), "item"), (propfind, "files")] {
        assert_eq!(service(&settings, request).as_deref(), Some(expected));
    }
}

#[test]
fn routes_that_cannot_work_load_with_a_warning() {
    let settings = settings(json!([
        {"path": "/shop/:id", "service": "shadowed"},
        {"path": "/shop/{id}", "service": "shop"},
        {"path": "/files/*.js", "service": "files", "methods": ["GTE"]},
        {"path": "/readyz", "service": "shop", "rewrite": "/$1"},
    ]));
    let keys: Vec<_> = settings
        .warnings()
        .into_iter()
        .map(|(key, _)| key)
        .collect();
    assert_eq!(keys, ["2.path", "2.methods", "3.path", "3.rewrite", "0"]);
    let found = service(&settings, Request::get("/shop/7"));
    assert_eq!(found.as_deref(), Some("shop"));
}

#[test]
fn errors_of_any_deserializer_have_no_values() {
    let routes = json!([{"path": "/a", "url": "https://ann:hunter2@shop.example.com"}]);
    let error = serde_json::from_value::<RoutingSettings>(routes).unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains("has no user") && !error.contains("hunter2"),
        "{error}"
    );
}

#[test]
fn a_url_route_can_have_several_servers_and_a_path() {
    let urls = ["http://10.0.0.7/v1/", "HTTPS://[::1]:8443/v1"];
    let rows = settings(json!([{"path": "/a", "url": urls}])).rows();
    let targets: Vec<_> = rows.iter().map(|row| &row.target).collect();
    assert_eq!(targets, ["http://10.0.0.7:80/v1", "https://[::1]:8443/v1"]);
}

#[test]
fn settings_for_forwarding_that_cannot_work_are_refused() {
    let grpc = json!({"service": "shop", "grpc": "annotated", "preserve-host": true});
    for (mut route, expected) in [
        (json!({"url": "localhost:8081"}), "scheme http://"),
        (json!({"url": "http://a/b?c"}), "no user, query"),
        (json!({"url": "http://a/{id}"}), "or parameter"),
        (json!({"url": "http://a/b c"}), "scheme http://"),
        (json!({"url": 7}), "or a list of URLs"),
        (json!({"url": []}), "at least one URL"),
        (json!({"url": ["http://a/1", "http://b/2"]}), "same path"),
        (json!({"url": ["http://a", "http://a:80/"]}), "only once"),
        (json!({"url": "https://a", "trust": "a.pem"}), "PEM format"),
        (grpc, "no `preserve-host` together with `grpc`"),
    ] {
        route["path"] = json!("/a");
        let error = serde_json::from_value::<RoutingSettings>(json!([route])).unwrap_err();
        assert!(error.to_string().contains(expected), "{route}: {error}");
    }
}

#[test]
fn an_option_is_accepted_only_with_the_targets_that_use_it() {
    let targets = [
        ("service", json!({"service": "a"})),
        ("service", json!({"services": ["a"]})),
        ("url", json!({"url": "http://a"})),
        ("grpc", json!({"service": "a", "grpc": "a.B/C"})),
        ("folder", json!({"folder": "/srv"})),
        ("redirect", json!({"redirect": "/b", "status": 301})),
        ("status", json!({"status": 200})),
    ];
    let headers = json!({"set": {"grpc-metadata-a": "1"}});
    let options = [
        ("preserve-host", json!(true), &["service", "url"][..]),
        ("decompress-requests", json!(true), &["service", "url"]),
        (
            "compress-responses",
            json!(true),
            &["service", "url", "folder"],
        ),
        ("default-language", json!(false), &["service", "url"]),
        ("request-headers", headers, &["service", "url", "grpc"]),
        ("single-writer", json!(true), &["service", "url", "grpc"]),
        ("mirror", json!("b"), &["service", "url"]),
        ("rewrite", json!("/b"), &["service", "url", "folder"]),
        ("fallback", json!("/index.html"), &["folder"]),
        ("body", json!("text"), &["status"]),
        ("html-pages", json!(true), &["folder"]),
        ("name", json!("b"), &["url"]),
    ];

    for (key, value, accepting) in options {
        for (target, mut route) in targets.clone() {
            route["path"] = json!("/a");
            route[key] = value.clone();

            let parsed = serde_json::from_value::<RoutingSettings>(json!([route]));
            assert_eq!(parsed.is_ok(), accepting.contains(&target), "{route}");
            if let Err(error) = parsed {
                let message = error.to_string();
                assert!(message.contains(&format!("no `{key}`")), "{message}");
                assert!(message.contains(&format!("with `{target}`")), "{message}");
            }
        }
    }
}

#[tokio::test]
async fn errors_name_the_routes_and_no_values() {
    let error = async |routes: Value| {
        let config = Config::open(ConfigOptions {
            defaults: json!({"gateway": {"routes": routes}}),
            ..ConfigOptions::default()
        });
        let config = config.await.unwrap();
        let read = config.get::<RoutingSettings>("gateway.routes");
        read.unwrap_err().to_string()
    };

    for (route, expected) in [
        (
            json!({"path": "hunter2", "service": "shop"}),
            "gateway.routes.1.path: expected a path such as /items/{id} or /files/{*rest}, found a string",
        ),
        (
            json!({"path": "/b"}),
            "gateway.routes.1: expected either `service`, `services` or `url`, and `grpc` only with `service`; or else `folder`, `redirect` or `status`, found a map",
        ),
        (
            json!({"path": "/b", "services": [{"name": "shop", "weight": 0}]}),
            "gateway.routes.1: expected `services` with at least one weight above 0, found a map",
        ),
        (
            json!({"path": "/b", "service": "shop", "timeout": "0s"}),
            "gateway.routes.1.timeout: expected a duration above 0, such as 3s, found a string",
        ),
        (
            json!({"path": "/b/{id}", "service": "shop", "rewrite": "/{name}"}),
            "gateway.routes.1: expected a `rewrite` that uses only the parameters in `path`, found a map",
        ),
        (
            json!({"path": "/b", "service": "shop", "target": "hunter2"}),
            "gateway.routes.1.target: unknown key",
        ),
        (
            json!({"path": "/b", "service": "shop", "preserve_host": true}),
            "gateway.routes.1.preserve_host: unknown key; did you mean preserve-host?",
        ),
        (
            json!({"path": "/a/{other}", "service": "shop", "methods": ["POST", "GET"]}),
            "gateway.routes: expected one route for each path, method and condition (routes.1 repeats routes.0)",
        ),
        (
            json!({"path": "/b", "service": "shop", "body-bytes-max": "lots"}),
            "gateway.routes.1.body-bytes-max: expected a number of bytes above 0, such as 1MiB",
        ),
        (
            json!({"path": "/b", "service": "shop", "timeout": 30}),
            "gateway.routes.1.timeout: expected a duration above 0, such as 3s",
        ),
        (
            json!({"path": "/b", "service": "shop", "methods": {"GET": true}}),
            "gateway.routes.1.methods: expected a list of HTTP methods, such as [GET, POST]",
        ),
        (
            json!("/b"),
            "gateway.routes.1: expected a table with a `path` and a `service`, found a string",
        ),
    ] {
        let first = json!({"path": "/a/{id}", "service": "shop", "methods": ["GET"]});
        assert_eq!(error(json!([first, route])).await, expected);
    }
}

#[test]
fn single_writer_route_has_a_short_timeout() {
    let route = json!([{"path": "/a", "service": "a", "single-writer": true}]);
    let timeout = settings(route).routes[0].timeout;
    assert_eq!(timeout, Some(super::single_writer::TIMEOUT_DEFAULT));
    let route = json!([{"path": "/a", "service": "a", "single-writer": true, "timeout": "11s"}]);
    let error = serde_json::from_value::<RoutingSettings>(route).unwrap_err();
    assert!(error.to_string().contains("at most 10s"), "{error}");
}

#[test]
fn route_that_bypasses_a_single_writer_gets_a_warning() {
    let settings = settings(json!([
        {"path": "/a", "service": "book", "single-writer": true},
        {"path": "/b", "service": "book", "methods": ["GET"]},
        {"path": "/c", "service": "book", "single-writer": false},
        {"path": "/d", "service": "other"},
        {"path": "/e", "services": ["other", "book"]},
        {"path": "/f", "service": "book", "grpc": "a.B/C", "methods": ["POST"]},
    ]));
    let keys = Vec::from_iter(settings.warnings().into_iter().map(|(key, _)| key));
    assert_eq!(keys, ["4.single-writer", "5.single-writer"]);
}
