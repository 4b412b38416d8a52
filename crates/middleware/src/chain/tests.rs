//! Tests of the chain around small services.

use std::{convert::Infallible, sync::Arc};

use axum::body::{Body, HttpBody};
use catena_telemetry::metrics::Registry;
use http::{HeaderValue, Request, Response, Version, header};
use http_body_util::BodyExt;
use tonic::Code;
use tower::{Layer, ServiceExt, service_fn};

use super::Chain;
use crate::{error::reasons, observe::RequestMetrics, protocol::grpc_code};

async fn panics(_request: Request<Body>) -> Result<Response<Body>, Infallible> {
    panic!("a handler's secret")
}

/// A gRPC method that returns the status in the header `x-status`, or never if that is empty.
async fn grpc_method(request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let status = request.headers()["x-status"].clone();
    if status.is_empty() {
        std::future::pending::<()>().await;
    }
    let mut response = Response::new(Body::empty());
    response.headers_mut().insert("grpc-status", status);
    Ok(response)
}

#[tokio::test]
async fn grpc_calls_are_counted_by_method_once_it_is_known() {
    let registry = Registry::new().unwrap();
    let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
    let chain = Chain::new(metrics).with_grpc(true);
    let service = chain.layer(service_fn(grpc_method));
    for (sent, counted) in [
        ("12", r#"route="unmatched",status="501""#),
        ("16", r#"route="unmatched",status="401""#),
        ("0", r#"route="shop.Orders/Get",status="200""#),
        ("16", r#"route="shop.Orders/Get",status="401""#),
        ("", r#"route="shop.Orders/Get",status="504""#),
    ] {
        let request = Request::post("/shop.Orders/Get")
            .version(Version::HTTP_2)
            .header("content-type", "application/grpc")
            .header("grpc-timeout", "100m")
            .header("x-status", sent);
        let request = request.body(Body::empty()).unwrap();
        service.clone().oneshot(request).await.unwrap();
        let text = registry.render().unwrap();
        assert!(text.contains(counted), "{counted} in {text}");
    }
}

/// With DNS rebinding, a web page can send any content type to this machine, but not HTTP/2.
#[tokio::test]
async fn grpc_methods_cannot_be_called_over_http1() {
    let registry = Registry::new().unwrap();
    let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
    let chain = Chain::new(metrics).with_grpc(true);
    let service = chain.layer(service_fn(grpc_method));
    for (version, host, code) in [
        (Version::HTTP_2, "shop", Code::Ok),
        (Version::HTTP_11, "evil.example", Code::Unknown),
        (Version::HTTP_11, "localhost", Code::InvalidArgument),
    ] {
        let request = Request::post("/shop.Orders/Get")
            .version(version)
            .header("host", host)
            .header("content-type", "application/grpc")
            .header("x-status", "0");
        let request = request.body(Body::empty()).unwrap();
        let response = service.clone().oneshot(request).await.unwrap();
        assert_eq!(
            grpc_code(response.headers()),
            Some(code),
            "{version:?} {host}"
        );
    }
}

#[tokio::test]
async fn errors_have_no_body_for_head() {
    let registry = Registry::new().unwrap();
    let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
    let service = Chain::new(metrics).layer(service_fn(panics));

    // Without a host, the request is refused.
    for (host, status) in [(None, 400), (Some("localhost"), 500)] {
        let mut request = Request::head("/").body(Body::empty()).unwrap();
        if let Some(host) = host {
            let host = HeaderValue::from_static(host);
            request.headers_mut().insert(header::HOST, host);
        }
        let response = service.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), status);
        assert_ne!(response.headers()["content-length"], "0");
        assert!(response.body().is_end_stream());
    }
}

#[tokio::test]
async fn the_error_after_a_panic_is_in_the_language_of_the_client() {
    let registry = Registry::new().unwrap();
    let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
    let service = Chain::new(metrics).layer(service_fn(panics));
    for (language, message) in [("en", reasons::INTERNAL.en), ("zh", reasons::INTERNAL.zh)] {
        let request = Request::get("/")
            .header("host", "localhost")
            .header("accept-language", language);
        let request = request.body(Body::empty()).unwrap();
        let response = service.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 500);
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let text = String::from_utf8(body.to_vec()).unwrap();
        assert!(text.contains(message), "{text}");
    }
}
