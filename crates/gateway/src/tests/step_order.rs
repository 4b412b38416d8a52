//! Every kind of target passes the steps in the order of [`STEPS`], and so does every refusal.

use serde_json::{Value, json};

use super::fixture::{
    TestGateway,
    echo_service::{EchoService, Message},
};
use crate::STEPS;

/// The steps that can refuse a request, each with the status and the reason of its refusal.
const REFUSALS: [(&str, u16, &str); 7] = [
    ("restrictions", 403, "ADDRESS_NOT_ALLOWED"),
    ("maintenance", 503, "MAINTENANCE"),
    ("host and path", 400, "INVALID_PATH"),
    ("request limits", 413, "BODY_TOO_LARGE"),
    ("token", 403, "SCOPE_MISSING"),
    ("rate limits", 429, "RATE_LIMITED"),
    ("auth-request", 401, "UNAUTHENTICATED"),
];

#[test]
fn refusals_are_listed_in_the_order_of_the_steps() {
    let position = |name| STEPS.iter().position(|(step, _)| *step == name).unwrap();
    assert!(REFUSALS.map(|(name, ..)| position(name)).is_sorted());
}

/// G5. Each round lets one more step pass, and all later ones would still refuse the request.
#[tokio::test]
async fn every_target_is_refused_by_the_first_step_that_objects() {
    let gateway = TestGateway::with_authentication().await;
    let (shop, login) = (EchoService::start().await, EchoService::start().await);
    login.respond_with(Message::new("401", &[]));
    let page = gateway.write_file("sorry.html", "sorry");
    let token = gateway.token(&[]).await;

    let targets = [
        json!({"url": shop.url()}),
        json!({"service": "shop"}),
        json!({"service": "shop", "single-writer": true}),
        json!({"service": "shop", "grpc": "shop.Shop/Get"}),
        json!({"service": "shop", "grpc": "annotated"}),
        json!({"folder": gateway.www()}),
        json!({"redirect": "/b"}),
        json!({"status": 200}),
    ];
    for (number, target) in targets.iter().enumerate() {
        for (first, (step, status, reason)) in REFUSALS.into_iter().enumerate() {
            let objects = |name| REFUSALS[first..].iter().any(|(step, ..)| *step == name);

            let mut route = target.clone();
            route["path"] = "/a/**".into();
            route["allow"] = if objects("restrictions") {
                "192.0.2.0/24"
            } else {
                "::/0"
            }
            .into();
            route["body-bytes-max"] = if objects("request limits") { 1 } else { 100 }.into();
            route["auth-request"] = json!({"url": login.url(), "path": "/check"});
            route["response-headers"] = json!({"set": {"x-site": "shop"}});

            // A new rate gives the limit a new count.
            let limit = json!({"rate": format!("{}/24h", 1 + number), "burst": 1});
            let limits = Value::from_iter(objects("rate limits").then_some(limit));
            let policy = json!({"path": "/a/**", "limits": limits, "respond-async": true});
            let site = json!({"maintenance": objects("maintenance"), "error-pages": {"4xx": page, "5xx": page}});
            gateway.configure_with_files(json!({"routes": [route], "policies": {"paths": [policy]}, "web": {"sites": [site]}}));

            let scopes = Vec::from_iter(objects("token").then_some("admin"));
            gateway.set_access(json!([{"path": "/a/**", "scopes": scopes}]));

            let path = if objects("host and path") {
                "/a/%2e%2e/b"
            } else {
                "/a/b"
            };
            let send = async |header: (&str, &str)| {
                let headers = [
                    ("authorization", &*token),
                    ("content-type", "application/json"),
                    header,
                ];
                gateway
                    .client()
                    .await
                    .call_with("POST", path, &headers, "{}")
                    .await
            };
            if step == "rate limits" {
                send(("accept", "*/*")).await;
            }

            for header in [("accept", "*/*"), ("prefer", "respond-async")] {
                let refusal = send(header).await;
                assert_eq!(
                    (refusal.status, &*refusal.reason()),
                    (status, reason),
                    "{step}: {target}"
                );
                assert_eq!(refusal.headers["x-site"], "shop", "{step}: {target}");
            }
            assert_eq!(
                send(("accept", "text/html")).await.body,
                "sorry",
                "{step}: {target}"
            );
        }
    }
    assert!(shop.take_requests().is_empty());
}

#[tokio::test]
async fn browser_gets_the_page_of_the_site_for_a_panic() {
    let gateway = TestGateway::start().await;
    let page = gateway.write_file("sorry.html", "sorry");
    gateway.configure_with_files(json!({"web": {"sites": [{"error-pages": {"5xx": page}}]}}));

    let response = gateway
        .get("/trouble/panic", &[("accept", "text/html")])
        .await;
    assert_eq!((response.status, &*response.body), (500, "sorry"));
}
