//! Malformed and slow HTTP/1.1 requests that only raw bytes can express.

use std::time::Duration;

use catena_middleware::{admit::body::BodyLimits, serve::ConnectionLimits};

use crate::fixture::{Options, TestGateway, http_client::exchange};

#[tokio::test]
async fn ambiguous_requests_are_refused_and_close_the_connection() {
    let gateway = TestGateway::start().await;
    for bytes in [
        "POST /users HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\ncontent-length: 3\r\n\r\n{}",
        "GET /ping HTTP/1.1\r\nhost : localhost\r\n\r\n",
        "GET /ping HTTP/1.1\r\nhost: localhost\r\nx-folded: a\r\n b\r\n\r\n",
        "POST /users HTTP/1.0\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n",
        "nonsense\r\n\r\n",
    ] {
        let response = exchange(gateway.address(), bytes).await;
        assert!(
            response.starts_with("HTTP/1.1 400") || response.starts_with("HTTP/1.0 400"),
            "{bytes:?}: {response:?}"
        );
    }
}

#[tokio::test]
async fn request_needs_exactly_one_host() {
    let gateway = TestGateway::start().await;
    for (target, head) in [
        ("/ping", ""),
        ("http://localhost/ping", ""),
        ("/ping", "host: localhost\r\nhost: localhost\r\n"),
        ("/ping", "host: \r\n"),
    ] {
        let bytes = format!("GET {target} HTTP/1.1\r\n{head}connection: close\r\n\r\n");
        let response = exchange(gateway.address(), &bytes).await;
        assert!(
            response.starts_with("HTTP/1.1 400") && response.contains("HOST_REQUIRED"),
            "{target} {head:?}: {response}"
        );
    }
}

/// With both `content-length` and `transfer-encoding`, the length is ignored, and bytes after the
/// last chunk belong to the next request.
#[tokio::test]
async fn chunked_encoding_overrides_content_length() {
    let gateway = TestGateway::start().await;
    let bytes = "POST /users HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 100\r\n\
        transfer-encoding: chunked\r\nconnection: close\r\n\r\n2\r\n{}\r\n0\r\n\r\n";
    let response = exchange(gateway.address(), bytes).await;
    let refused = response.starts_with("HTTP/1.1 400");
    assert!(
        refused && response.matches("HTTP/1.1").count() == 1,
        "{response}"
    );
}

#[tokio::test]
async fn more_than_100_headers_are_refused() {
    let gateway = TestGateway::start().await;
    let headers: String = (0..101)
        .map(|number| format!("x-{number}: a\r\n"))
        .collect();
    let bytes =
        format!("GET /ping HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{headers}\r\n");
    let response = exchange(gateway.address(), &bytes).await;
    assert!(response.starts_with("HTTP/1.1 431"), "{response}");
}

#[tokio::test]
async fn slow_requests_time_out() {
    let soon = Duration::from_millis(200);
    let gateway = TestGateway::start_with(Options {
        connections: ConnectionLimits {
            head: soon,
            idle: soon,
            ..ConnectionLimits::HTTP
        },
        body: BodyLimits {
            idle: soon,
            ..BodyLimits::default()
        },
        ..Options::default()
    })
    .await;

    // The request headers are missing or incomplete.
    for bytes in ["", "GET /ping HTTP/1.1\r\nho"] {
        let response = exchange(gateway.address(), bytes).await;
        assert!(
            response.starts_with("HTTP/1.1 408") && response.contains("REQUEST_TIMEOUT"),
            "{bytes:?}: {response:?}"
        );
    }

    // The body is incomplete.
    let head = "POST /users HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 10\r\n\r\n{";
    let response = exchange(gateway.address(), head).await;
    assert!(
        response.starts_with("HTTP/1.1 408") && response.contains("REQUEST_TIMEOUT"),
        "{response}"
    );
}

#[tokio::test]
async fn idle_connection_is_closed_without_a_response() {
    let gateway = TestGateway::start_with(Options {
        connections: ConnectionLimits {
            idle: Duration::from_millis(200),
            ..ConnectionLimits::HTTP
        },
        ..Options::default()
    })
    .await;

    let response = exchange(
        gateway.address(),
        "GET /ping HTTP/1.1\r\nhost: localhost\r\n\r\n",
    )
    .await;
    assert!(
        response.starts_with("HTTP/1.1 200") && response.matches("HTTP/1.1").count() == 1,
        "{response}"
    );
}

#[tokio::test]
async fn chunked_body_size_is_limited() {
    let gateway = TestGateway::start_with(Options {
        body: BodyLimits {
            bytes_max: 10,
            ..BodyLimits::default()
        },
        ..Options::default()
    })
    .await;

    let bytes = "POST /users HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
        transfer-encoding: chunked\r\nconnection: close\r\n\r\nb\r\n{         }\r\n0\r\n\r\n";
    let response = exchange(gateway.address(), bytes).await;
    assert!(
        response.starts_with("HTTP/1.1 413") && response.contains("BODY_TOO_LARGE"),
        "{response}"
    );
}

/// A body that is too large is refused without a "100 Continue" response.
#[tokio::test]
async fn oversized_body_gets_no_100_continue() {
    let gateway = TestGateway::start().await;
    let bytes = "POST /users HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 1048577\r\n\
        expect: 100-continue\r\nconnection: close\r\n\r\n";
    let response = exchange(gateway.address(), bytes).await;
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
}
