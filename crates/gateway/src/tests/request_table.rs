//! A table of requests and their expected status and reason, the same over HTTP/1.1 and HTTP/2.

use catena_middleware::admit::body::BodyLimits;

use super::fixture::{
    Options, TestGateway,
    http_client::{Client, VERSIONS, Version},
};

type Headers = &'static [(&'static str, &'static str)];

/// Method, path, headers, body, expected status and expected reason. The reason is empty for a gRPC
/// error.
pub(crate) type Row = (
    &'static str,
    &'static str,
    Headers,
    &'static str,
    u16,
    &'static str,
);

const JSON: Headers = &[("content-type", "application/json")];

pub(crate) const ROWS: &[Row] = &[
    ("GET", "/nowhere", &[], "", 404, "ROUTE_NOT_FOUND"),
    ("GET", "/", &[], "", 404, "ROUTE_NOT_FOUND"),
    ("POST", "/ping", JSON, "{}", 405, "METHOD_NOT_ALLOWED"),
    ("GET", "/users/..", &[], "", 400, "INVALID_PATH"),
    ("GET", "/users/%2e%2E", &[], "", 400, "INVALID_PATH"),
    ("GET", "/users/%zz", &[], "", 400, "INVALID_PATH"),
    ("GET", "/users/%00", &[], "", 400, "INVALID_PATH"),
    ("GET", "/users/%ff", &[], "", 400, "INVALID_PATH"),
    ("GET", "/users/a%2Fb", &[], "", 400, "INVALID_PARAM"),
    ("GET", "/users/abc", &[], "", 400, "INVALID_PARAM"),
    ("GET", "/user/abc", &[], "", 400, "INVALID_PARAM"),
    (
        "GET",
        "/users/9223372036854775808",
        &[],
        "",
        400,
        "INVALID_PARAM",
    ),
    (
        "GET",
        "/users/9223372036854775807",
        &[],
        "",
        404,
        "USER_NOT_FOUND",
    ),
    (
        "GET",
        "/user/9223372036854775807",
        &[],
        "",
        404,
        "USER_NOT_FOUND",
    ),
    ("GET", "/user/%20", &[], "", 400, "VALIDATION_FAILED"),
    ("GET", "/users?limit=x", &[], "", 400, "VALIDATION_FAILED"),
    ("GET", "/users?limit=0", &[], "", 400, "VALIDATION_FAILED"),
    ("GET", "/users?limit=101", &[], "", 400, "VALIDATION_FAILED"),
    (
        "GET",
        "/users?limit=1&limit=2",
        &[],
        "",
        400,
        "DUPLICATE_PARAM",
    ),
    (
        "GET",
        "/users?cursor=nonsense",
        &[],
        "",
        400,
        "INVALID_CURSOR",
    ),
    ("POST", "/users", JSON, "", 400, "BODY_REQUIRED"),
    ("POST", "/users", JSON, "  \n", 400, "BODY_REQUIRED"),
    ("POST", "/users", &[], "{}", 415, "UNSUPPORTED_MEDIA_TYPE"),
    (
        "POST",
        "/users",
        &[("content-type", "text/plain")],
        "{}",
        415,
        "UNSUPPORTED_MEDIA_TYPE",
    ),
    (
        "POST",
        "/users",
        &[("content-type", "application/x-www-form-urlencoded")],
        "a=1",
        415,
        "UNSUPPORTED_MEDIA_TYPE",
    ),
    (
        "POST",
        "/users",
        &[("content-type", "application/json; charset=gbk")],
        "{}",
        415,
        "UNSUPPORTED_MEDIA_TYPE",
    ),
    (
        "POST",
        "/users",
        &[
            ("content-type", "application/json"),
            ("content-encoding", "br"),
        ],
        "{}",
        415,
        "UNSUPPORTED_MEDIA_TYPE",
    ),
    (
        "POST",
        "/users",
        &[
            ("content-type", "application/json"),
            ("content-encoding", "gzip"),
        ],
        "{}",
        400,
        "MALFORMED_GZIP",
    ),
    (
        "POST",
        "/users",
        &[("content-type", "application/grpc")],
        "{}",
        415,
        "",
    ),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\": tru}",
        400,
        "MALFORMED_JSON",
    ),
    ("POST", "/users", JSON, "{} {}", 400, "MALFORMED_JSON"),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":\"a\",\"name\":\"b\"}",
        400,
        "DUPLICATE_FIELD",
    ),
    ("POST", "/users", JSON, "[]", 400, "VALIDATION_FAILED"),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":1,\"email\":2,\"age\":\"x\"}",
        400,
        "VALIDATION_FAILED",
    ),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":\"a\",\"email\":\"a@b.c\",\"age\":1e400}",
        400,
        "VALIDATION_FAILED",
    ),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":\"a\",\"email\":\"a@b.c\",\"age\":18.5}",
        400,
        "VALIDATION_FAILED",
    ),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":\"a\",\"email\":\"a@b.c\",\"age\":-1}",
        400,
        "VALIDATION_FAILED",
    ),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":\"a\",\"email\":\"a@b.c\",\"age\":151}",
        400,
        "VALIDATION_FAILED",
    ),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":\"  \",\"email\":\"a@b.c\"}",
        400,
        "VALIDATION_FAILED",
    ),
    (
        "POST",
        "/users",
        JSON,
        "{\"name\":\"a\",\"email\":\"a@b\"}",
        400,
        "VALIDATION_FAILED",
    ),
    (
        "GET",
        "/ping",
        &[("host", "evil.example")],
        "",
        421,
        "HOST_NOT_ALLOWED",
    ),
    (
        "POST",
        "/users",
        &[
            ("host", "evil.example"),
            ("content-type", "application/json"),
        ],
        "{}",
        421,
        "HOST_NOT_ALLOWED",
    ),
    (
        "GET",
        "/ping",
        &[("x-request-timeout-ms", "soon")],
        "",
        400,
        "DEADLINE_MALFORMED",
    ),
    (
        "GET",
        "/ping",
        &[("x-request-timeout-ms", "0")],
        "",
        504,
        "DEADLINE_EXCEEDED",
    ),
    (
        "GET",
        "/trouble/slow",
        &[("x-request-timeout-ms", "30")],
        "",
        504,
        "DEADLINE_EXCEEDED",
    ),
    ("GET", "/trouble/panic", &[], "", 500, "INTERNAL"),
];

#[tokio::test]
async fn requests_get_the_expected_status_and_reason() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        for (method, path, headers, body, status, reason) in ROWS {
            let response = client.call_with(method, path, headers, body).await;
            let row = format!("{version:?} {method} {path} {headers:?} {body}: {response:?}");
            assert_eq!(response.headers["x-trace-id"].len(), 32, "{row}");

            if reason.is_empty() {
                // A gRPC request gets UNIMPLEMENTED: a `grpc-status` header with HTTP status 200.
                assert_eq!(response.headers["grpc-status"], "12", "{row}");
                continue;
            }
            assert_eq!(
                (response.status, response.reason().as_str()),
                (*status, *reason),
                "{row}"
            );

            let json = response.json();
            assert_eq!(json["code"], *status, "{row}");
            assert!(json["data"].is_null(), "{row}");
            assert_eq!(
                json["trace_id"],
                response.headers["x-trace-id"].to_str().unwrap(),
                "{row}"
            );
            assert!(!response.body.contains("secret"), "{row}");
        }

        // None of the requests has closed the connection.
        assert_eq!(client.call("GET", "/ping", None).await.status, 200);
    }
}

#[tokio::test]
async fn allowed_methods_are_listed_and_head_has_no_body() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let refused = client.call("PUT", "/users", Some("{}")).await;
        let allowed = refused.headers["allow"].to_str().unwrap().to_owned();
        assert!(
            allowed.contains("GET") && allowed.contains("POST"),
            "{allowed}"
        );

        let options = client.call("OPTIONS", "/users", None).await;
        assert_eq!((options.status, options.body.as_str()), (204, ""));
        assert!(options.headers.contains_key("allow"));
        assert!(
            !options
                .headers
                .keys()
                .any(|name| name.as_str().starts_with("access-control"))
        );

        let head = client.call("HEAD", "/ping", None).await;
        assert_eq!((head.status, head.body.as_str()), (200, ""));
    }
}

#[tokio::test]
async fn trailing_slash_is_redirected() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let read = client.call("GET", "/users/?limit=5", None).await;
        assert_eq!(
            (read.status, read.headers["location"].to_str().unwrap()),
            (301, "/users?limit=5")
        );
        let write = client.call("POST", "/users/", Some("{}")).await;
        assert_eq!(
            (write.status, write.headers["location"].to_str().unwrap()),
            (307, "/users")
        );
    }
}

#[tokio::test]
async fn oversized_requests_are_refused() {
    const BODY_BYTES_MAX: u64 = 1000;
    let body = BodyLimits {
        bytes_max: BODY_BYTES_MAX,
        ..BodyLimits::default()
    };
    let gateway = TestGateway::start_with(Options {
        body,
        ..Options::default()
    })
    .await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let path = format!("/{}", "a".repeat(8 << 10));
        assert_eq!(
            client.call("GET", &path, None).await.reason(),
            "URI_TOO_LONG"
        );

        let mut client = Client::connect(version, gateway.address()).await;
        let long = "a".repeat(17 << 10);
        let response = client
            .call_with("GET", "/ping", &[("x-long", &long)], "")
            .await;
        assert_eq!(response.status, 431);

        // The body is small enough to be sent completely before the response. With a larger one,
        // the connection could be closed during the upload.
        let body = format!("{{\"name\":\"{}\"}}", "a".repeat(BODY_BYTES_MAX as usize));
        let mut client = Client::connect(version, gateway.address()).await;
        let response = client.call("POST", "/users", Some(&body)).await;
        assert_eq!(
            (response.status, response.reason().as_str()),
            (413, "BODY_TOO_LARGE")
        );
    }
}

#[tokio::test]
async fn validation_errors_name_each_field_in_the_requested_language() {
    let gateway = TestGateway::start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let body = r#"{"name":"  ","email":"nobody","age":151}"#;
        let headers = [
            ("content-type", "application/json"),
            ("accept-language", "zh-CN,en;q=0.5"),
        ];
        let zh = client.call_with("POST", "/users", &headers, body).await;
        let pairs = [("name", "not_blank"), ("email", "email"), ("age", "lte")];
        let pairs = pairs.map(|(field, rule)| (field.to_owned(), rule.to_owned()));
        assert_eq!(zh.details(), pairs);
        assert_eq!(zh.json()["details"][0]["message"], "用户名不能为空");
        assert_eq!(zh.json()["message"], "参数校验失败");

        let en = client.call("POST", "/users", Some(body)).await;
        assert_eq!(en.details(), pairs);
        assert_eq!(en.json()["details"][0]["message"], "name must not be blank");
        assert_eq!(en.json()["message"], "validation failed");

        let mixed = client.call("POST", "/users", Some(r#"{"age":"x"}"#)).await;
        let rules: Vec<_> = mixed
            .details()
            .into_iter()
            .map(|(field, rule)| field + ":" + &rule)
            .collect();
        assert_eq!(rules, ["name:required", "age:integer"]);
    }
}

#[tokio::test]
async fn trace_id_is_propagated() {
    let gateway = TestGateway::start().await;
    let id = "0af7651916cd43dd8448eb211c80319c";
    let parent = format!("00-{id}-b7ad6b7169203331-01");
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        for path in ["/ping", "/user/1", "/nowhere"] {
            let response = client
                .call_with("GET", path, &[("traceparent", &parent)], "")
                .await;
            assert_eq!(response.headers["x-trace-id"], id, "{path}");
        }
    }
}

#[tokio::test]
async fn health_and_metrics_report_requests() {
    let gateway = TestGateway::start().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    assert_eq!(client.call("GET", "/healthz", None).await.status, 200);

    let ready = client.call("GET", "/readyz", None).await;
    assert_eq!(
        (ready.status, ready.json()["checks"]["database"].as_str()),
        (200, Some("ok"))
    );

    client.call("GET", "/trouble/panic", None).await;
    client.call("GET", "/nowhere", None).await;
    client.call("GET", "/user/7", None).await;
    gateway
        .app
        .health()
        .set("registration", Err("lease lost".to_owned()));
    assert_eq!(client.call("GET", "/readyz", None).await.status, 503);

    let mut admin = gateway.admin_client().await;
    let metrics = admin.call("GET", "/metrics", None).await.body;
    for line in [
        r#"catena_requests_total{method="GET",protocol="http",route="/trouble/panic",status="500"} 1"#,
        r#"catena_requests_total{method="GET",protocol="http",route="unmatched",status="404"} 1"#,
        // Requests to the gateway, and the gateway's calls to the service in the same process.
        r#"catena_requests_total{method="GET",protocol="http",route="/user/{id}",status="404"} 1"#,
        r#"catena_requests_total{method="POST",protocol="grpc",route="example.UserService/GetUser",status="404"} 1"#,
        r#"catena_requests_in_flight{protocol="grpc"} 0"#,
        "catena_request_panics_total 1",
        r#"catena_requests_in_flight{protocol="http"} 1"#,
    ] {
        assert!(
            metrics.lines().any(|found| found == line),
            "{line} in {metrics}"
        );
    }
}

/// A stream produces its body after its handler has returned. A panic in it breaks only this
/// response; the process continues.
#[tokio::test]
async fn panicking_stream_breaks_only_its_response() {
    for version in VERSIONS {
        let gateway = TestGateway::start().await;
        let mut client = Client::connect(version, gateway.address()).await;
        let request = client.request("GET", "/trouble/stream", &[], "");
        assert!(client.try_send(request).await.is_err(), "{version:?}");
        let mut other = Client::connect(version, gateway.admin_address()).await;
        let metrics = other.call("GET", "/metrics", None).await.body;
        assert!(
            metrics.contains("catena_request_panics_total 1\n"),
            "{metrics}"
        );
    }
}

/// A WebSocket upgrade request for an ordinary route gets the route's normal response, and the
/// connection stays usable. From a foreign origin it is refused.
#[tokio::test]
async fn unsupported_upgrade_is_ignored() {
    let gateway = TestGateway::start().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let handshake = [
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];
    for _ in 0..2 {
        let response = client.call_with("GET", "/ping", &handshake, "").await;
        assert_eq!(response.status, 200, "{response:?}");
    }

    let foreign = [&handshake[..], &[("origin", "http://evil.example")]].concat();
    let refused = client.call_with("GET", "/ping", &foreign, "").await;
    assert_eq!(
        (refused.status, refused.reason().as_str()),
        (403, "ORIGIN_NOT_ALLOWED")
    );
    assert_eq!(client.call("GET", "/ping", None).await.status, 200);
}
