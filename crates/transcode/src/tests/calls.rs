//! Whole calls, from the HTTP request to the response.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use catena_middleware::{Error, error::Result, reasons};
use http::{Request, Response, request};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{
    super::{
        WEBSOCKET_REQUIRED,
        binding::Binding,
        schema::{http_rule::Bodies, methods::Methods},
        transcoded_service::TranscodedService,
    },
    server::{Reflection, start},
};

/// Calls a method of `shop.Orders` with a request for `/7?…`, whose path has the id.
async fn call(
    method: &str,
    bodies: Option<&Bodies>,
    request: Request<Body>,
) -> Result<Response<Body>> {
    let (transport, _calls) = start(Reflection::V1);
    let upstream = TranscodedService::new("shop", transport, || 0, CancellationToken::new());
    let methods = upstream.methods.get().await?;
    let named = methods.get(&format!("shop.Orders/{method}")).unwrap();
    let binding = Binding::new(named.method.clone(), bodies, named.types.clone()).unwrap();
    let id = [("id".to_owned(), "7".to_owned())];
    upstream.call(&Arc::new(binding), &id, request).await
}

fn get(query: &str) -> request::Builder {
    Request::get(format!("/7?{query}"))
}

fn empty(request: request::Builder) -> Request<Body> {
    request.body(Body::empty()).unwrap()
}

async fn text(response: Response<Body>) -> String {
    let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    String::from_utf8(body.to_vec()).unwrap()
}

async fn json(response: Response<Body>) -> Value {
    serde_json::from_str(&text(response).await).unwrap()
}

#[tokio::test]
async fn reply_is_in_the_envelope_with_default_values() {
    let request = empty(get("customer_name=Ann"));
    let response = call("Echo", None, request).await.unwrap();
    assert_eq!(response.status(), 200);

    let expected = json!({
        "code": 200,
        "message": "success",
        "data": {
            "id": "7",
            "customerName": "Ann",
            "ratings": [],
            "moreItems": [],
            "labels": {},
            "stock": {},
            "status": "UNKNOWN",
        },
    });
    assert_eq!(json(response).await, expected);
}

#[tokio::test]
async fn reply_can_be_a_field_without_envelope() {
    let bodies = Bodies {
        request: "item".to_owned(),
        response: "item".to_owned(),
    };
    let request = Request::post("/7").header("x-envelope", "off");
    let request = request.body(Body::from(r#"{"name": "tea"}"#)).unwrap();
    let response = call("Echo", Some(&bodies), request).await.unwrap();
    let expected = json!({"name": "tea", "price": 0.0});
    assert_eq!(json(response).await, expected);
}

#[tokio::test]
async fn reply_can_be_a_body_that_is_not_json() {
    let request = empty(get(""));
    let response = call("Invoice", None, request).await.unwrap();
    assert_eq!(response.headers()["content-type"], "text/csv");
    assert_eq!(text(response).await, "id\n7");
}

#[tokio::test]
async fn download_that_fails_does_not_end_like_a_whole_file() {
    let response = call("Export", None, empty(get(""))).await.unwrap();
    assert_eq!(response.headers()["content-type"], "text/csv");
    let mut body = response.into_body();
    let first = body.frame().await.unwrap().unwrap();
    assert_eq!(first.into_data().unwrap(), "id\n7");
    assert!(body.frame().await.unwrap().is_err());
}

#[tokio::test]
async fn errors_of_the_service_are_returned() {
    for (method, reason) in [("Echo", "ORDER_NOT_FOUND"), ("Watch", "NOT_FOUND")] {
        let request = empty(get("customer_name=nobody"));
        let error: Error = call(method, None, request).await.unwrap_err();
        assert_eq!((error.code(), error.reason()), (404, reason));
    }
}

#[tokio::test]
async fn a_reply_that_is_too_large_is_not_an_error_of_the_client() {
    let request = empty(get("customer_name=everybody"));
    let error = call("Echo", None, request).await.unwrap_err();
    assert!(error.is(&reasons::BAD_UPSTREAM_RESPONSE), "{error:?}");
}

#[tokio::test]
async fn a_stream_message_that_is_too_large_is_not_an_error_of_the_client() {
    let request = empty(get("customer_name=everybody"));
    // If the head of the response was already sent, the error is in the body.
    let reason = match call("Watch", None, request).await {
        Ok(response) => {
            let line: Value = serde_json::from_str(&text(response).await).unwrap();
            line["reason"].as_str().unwrap().to_owned()
        }
        Err(error) => error.reason().to_owned(),
    };
    assert_eq!(reason, reasons::BAD_UPSTREAM_RESPONSE.name);
}

#[tokio::test]
async fn service_gets_the_idempotency_key() {
    for has_key in [false, true] {
        let request = get("customer_name=careful");
        let request = match has_key {
            true => request.header("idempotency-key", "8e03978e"),
            false => request,
        };
        let response = call("Echo", None, empty(request)).await;
        assert_eq!(response.is_ok(), has_key);
    }
}

#[tokio::test]
async fn stream_is_sent_as_lines() {
    let request = empty(get("customer_name=broken"));
    let response = call("Watch", None, request).await.unwrap();
    assert_eq!(response.headers()["content-type"], "application/x-ndjson");
    let text = text(response).await;
    let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
    let lines: Vec<Value> = lines.collect();
    assert_eq!(lines[0]["data"]["customerName"], "broken");
    assert_eq!(lines[1]["reason"], "UPSTREAM_UNAVAILABLE");
    assert_eq!(lines.len(), 2);
}

#[tokio::test]
async fn stream_is_sent_as_events() {
    let request = empty(get("").header("accept", "text/event-stream"));
    let response = call("Watch", None, request).await.unwrap();
    let text = text(response).await;
    let events: Vec<_> = text.split_terminator("\n\n").collect();
    assert_eq!(events.len(), 3, "{text}");
    for event in &events[..2] {
        let data = event.strip_prefix("data: ").unwrap();
        let data: Value = serde_json::from_str(data).unwrap();
        assert_eq!(data["data"]["id"], "7");
    }
    assert_eq!(events[2], "event: end\ndata: {}");
}

#[tokio::test(start_paused = true)]
async fn response_begins_before_the_first_message() {
    let request = empty(get("customer_name=silent"));
    let response = call("Watch", None, request).await.unwrap();
    assert_eq!(response.status(), 200);
}

#[tokio::test]
async fn client_streams_need_a_websocket() {
    let error = call("Talk", None, empty(get(""))).await;
    assert!(error.unwrap_err().is(&WEBSOCKET_REQUIRED));
}

#[test]
fn only_an_annotation_for_get_makes_a_call_repeatable() {
    let methods = Methods::new(super::descriptors::pool());
    let mut rule = methods.rules().next().unwrap().clone();
    let named = methods.get(&rule.grpc_method).unwrap();
    assert!(!named.is_annotated_get);
    for (http_method, expected) in [("GET", true), ("*", false), ("POST", false)] {
        rule.http_method = http_method.to_owned();
        let binding = Binding::of_rule(named.method.clone(), &rule, named.types.clone()).unwrap();
        assert_eq!(binding.is_annotated_get, expected, "{http_method}");
    }
}
