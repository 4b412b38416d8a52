//! HTML forms in services that accept them.

use std::sync::Arc;

use axum::{Router, routing::post};
use catena_app::{ProcessState, Service, Success};
use catena_middleware::extract::{FormBody, Multipart};
use catena_middleware::{
    Health,
    error::Result,
    observe::RequestMetrics,
    serve::{ConnectionLimits, ServerHandle, serve},
    validate::fields,
};
use catena_telemetry::metrics::Registry;

use crate::fixture::{
    http_client::{Client, VERSIONS},
    loopback,
};

const FORM: &str = "application/x-www-form-urlencoded";

/// Responds with the name.
async fn greet(FormBody(mut form): FormBody) -> Result<Success<String>> {
    let name = form.text(&fields::NAME);
    form.text(&fields::EMAIL);
    form.finish()?;
    Ok(Success::new(name.unwrap_or_default()))
}

/// Responds with the number of bytes of all files.
async fn upload(form: Multipart) -> Success<usize> {
    Success::new(form.files.iter().map(|file| file.content.len()).sum())
}

/// A service that accepts forms below `/forms/`.
async fn service() -> ServerHandle {
    let registry = Arc::new(Registry::new().unwrap());
    let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
    let routes = Router::new()
        .route("/forms/greet", post(greet))
        .route("/forms/upload", post(upload))
        .route("/greet", post(greet));
    let service = Service::new("forms").http(routes).forms_below("/forms/");
    let chained = service.into_chained(&ProcessState::new(Health::new(), registry, metrics));
    serve(loopback().await, chained.unwrap(), ConnectionLimits::HTTP).unwrap()
}

#[tokio::test]
async fn forms_are_accepted_below_one_path() {
    let service = service().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, service.address()).await;
        let headers = [("content-type", FORM)];
        let body = "name=Li+Lei&email=li%40example.com";
        let greeted = client.call_with("POST", "/forms/greet", &headers, body);
        assert_eq!(greeted.await.json()["data"], "Li Lei");
        let invalid = client.call_with("POST", "/forms/greet", &headers, "name=+");
        let rules = invalid.await.details();
        let rules: Vec<_> = rules.iter().map(|(field, _)| field.as_str()).collect();
        assert_eq!(rules, ["name", "email"]);
        let refused = client.call_with("POST", "/greet", &headers, body).await;
        assert_eq!(refused.status, 415);
        assert_eq!(refused.headers["accept-post"], "application/json");

        let headers = [("content-type", "multipart/form-data; boundary=x")];
        let part = "--x\r\ncontent-disposition: form-data; name=f; filename=a\r\n\r\n12345\r\n";
        for (count, status) in [(1, 200), (16, 200), (17, 413)] {
            let body = part.repeat(count) + "--x--";
            let response = client.call_with("POST", "/forms/upload", &headers, &body);
            let response = response.await;
            assert_eq!(response.status, status, "{response:?}");
            if status == 200 {
                assert_eq!(response.json()["data"], 5 * count);
            }
        }
    }
}
