//! Routes that ask a service whether a request may pass.

use framework::wait_until;
use serde_json::json;

use super::fixture::{
    STEP_TIMEOUT, TestGateway,
    echo_service::{EchoService, Message},
    loopback,
};

/// Returns the gateway, the service that is asked, and the upstream.
async fn start() -> (TestGateway, EchoService, EchoService) {
    let gateway = TestGateway::start().await;
    let (login, shop) = (EchoService::start().await, EchoService::start().await);
    let ask = json!({"url": login.url(), "path": "/check", "headers": ["x-user-id", "x-role"]});
    let other = json!({"url": format!("{}/guest/", login.url())});
    gateway.set_routes(json!([
        {"path": "/**", "url": shop.url()},
        {"path": "/cart/**", "url": shop.url(), "auth-request": ask},
        {"path": "/cart/help", "url": shop.url(), "auth-request": "off"},
        {"path": "/guests", "url": shop.url(), "auth-request": other},
    ]));
    (gateway, login, shop)
}

#[tokio::test]
async fn the_upstream_gets_the_headers_of_the_answer_and_not_those_of_the_client() {
    let (gateway, login, shop) = start().await;
    login.respond_with(Message::new(
        "200",
        &[("x-user-id", "7"), ("set-cookie", "s=2")],
    ));

    let headers = [
        ("cookie", "s=1"),
        ("x-role", "root"),
        ("x_role", "root"),
        ("x-original-uri", "/"),
    ];
    let response = gateway
        .client()
        .await
        .call_with("POST", "/cart?a", &headers, "tea")
        .await;
    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(response.headers["set-cookie"], "s=2");

    let question = login.take_requests().remove(0);
    assert_eq!((&*question.line, question.body.len()), ("GET /check", 0));
    assert_eq!(question.headers["x-real-ip"], "127.0.0.1");
    let host = question.headers["x-forwarded-host"].to_str().unwrap();
    assert_eq!(
        question.headers["x-original-url"],
        format!("http://{host}/cart?a")
    );
    assert_eq!(question.headers["cookie"], "s=1");
    assert_eq!(question.headers["x-original-uri"], "/cart?a");

    let passed = shop.take_requests().remove(0);
    assert_eq!(passed.body, "tea");
    assert_eq!(passed.headers["x-user-id"], "7");
    assert!(passed.headers.values().all(|value| value != "root"));
}

#[tokio::test]
async fn only_a_success_lets_a_request_pass() {
    let (gateway, login, shop) = start().await;
    let mut client = gateway.client().await;

    for (answer, expected) in [
        ("401", 401),
        ("403", 403),
        ("407", 407),
        ("302", 302),
        ("404", 503),
        ("500", 503),
    ] {
        login.respond_with(Message::new(answer, &[("location", "/login")]));
        assert_eq!(client.call("GET", "/cart", None).await.status, expected);
    }
    for spelling in ["/CART", "//cart", "/cart;a/1"] {
        assert_eq!(client.call("GET", spelling, None).await.status, 403);
    }

    assert!(shop.take_requests().is_empty());
}

#[tokio::test]
async fn no_route_to_the_upstream_passes_the_clients_identity_on() {
    let (gateway, login, shop) = start().await;
    let mut client = gateway.client().await;

    for path in ["/cart/help", "/news", "/guests"] {
        for name in [
            "x-role",
            "x_role",
            "grpc-metadata-x-role",
            "grpc-metadata-x_role",
        ] {
            client.call_with("GET", path, &[(name, "root")], "").await;
            assert!(
                !shop.take_requests()[0].headers.contains_key(name),
                "{path} {name}"
            );
        }
    }
    assert_eq!(&*login.take_requests()[0].line, "GET /guest/");
}

#[tokio::test]
async fn a_cached_answer_lets_no_request_pass() {
    let (gateway, login) = (TestGateway::start().await, EchoService::start().await);
    let ask = json!({"url": login.url(), "path": "/check"});
    gateway.configure(json!({
        "routes": [{"path": "/cart", "status": 200, "auth-request": ask}],
        "upstreams": {"external-server": {"fallback": "1h"}},
    }));

    let mut client = gateway.client().await;
    assert_eq!(client.call("GET", "/cart", None).await.status, 200);

    login.respond_with(Message::new("503", &[]));
    let refused = client.call("GET", "/cart", None).await;
    assert_eq!(refused.reason(), "AUTH_REQUEST_FAILED");
    assert_eq!(refused.headers["x-stale"], "1");
}

#[tokio::test]
async fn another_route_keeps_the_user_of_its_token() {
    let gateway = TestGateway::with_authentication().await;
    let shop = EchoService::start().await;
    let ask = json!({"url": shop.url(), "path": "/check", "headers": ["x-user-id"]});
    gateway.set_routes(json!([
        {"path": "/api", "url": shop.url()},
        {"path": "/web", "url": shop.url(), "auth-request": ask},
    ]));

    let token = gateway.token(&[]).await;
    let headers = [("authorization", token.as_str()), ("x-user-id", "root")];
    gateway
        .client()
        .await
        .call_with("GET", "/api", &headers, "")
        .await;
    assert_eq!(shop.take_requests()[0].headers["x-user-id"], "bob");
}

#[tokio::test]
async fn body_of_a_refusal_reaches_browsers_and_routes_that_ask_for_it() {
    let (gateway, login, _shop) = start().await;
    let mut client = gateway.client().await;

    for (pass_body, accept, content_type, is_passed) in [
        (false, "text/html", "text/html", true),
        (false, "text/html", "text/plain", false),
        (false, "*/*", "text/html", false),
        (true, "*/*", "text/plain", true),
    ] {
        let ask = json!({"url": login.url(), "path": "/check", "pass-body": pass_body});
        gateway.set_routes(json!([{"path": "/a", "status": 200, "auth-request": ask}]));
        login.respond_with(Message {
            body: "sign in".into(),
            ..Message::new("403", &[("content-type", content_type)])
        });

        let refusal = client
            .call_with("GET", "/a", &[("accept", accept)], "")
            .await;
        assert_eq!(refusal.status, 403);
        assert_eq!(refusal.body == "sign in", is_passed, "{refusal:?}");
    }
}

#[tokio::test]
async fn protected_response_is_not_for_shared_caches() {
    let (gateway, _login, shop) = start().await;
    let mut client = gateway.client().await;

    for (written, sent) in [
        ("", "private"),
        ("Public, s-maxage=9, max-age=5", "private, max-age=5"),
        ("no-store", "no-store"),
    ] {
        let headers = [("cache-control", written), ("x-accel-expires", "600")];
        shop.respond_with(Message::new("200", &headers));
        let response = client.call("GET", "/cart", None).await;
        assert!(!response.headers.contains_key("x-accel-expires"));
        assert_eq!(response.headers["cache-control"], sent);
    }
}

#[tokio::test]
async fn renewed_cookie_reaches_the_client_although_the_upstream_fails() {
    let (gateway, login, _shop) = start().await;
    login.respond_with(Message::new("200", &[("set-cookie", "s=2")]));
    let ask = json!({"url": login.url(), "path": "/check"});
    gateway.set_routes(json!([{"path": "/a", "service": "absent", "auth-request": ask}]));

    let response = gateway.client().await.call("GET", "/a", None).await;
    assert_eq!(response.reason(), "NO_INSTANCE");
    assert_eq!(response.headers["set-cookie"], "s=2");
}

#[tokio::test]
async fn cookies_reach_the_client_with_a_timeout_and_with_a_failed_check() {
    let (gateway, login, _shop) = start().await;
    let silent = loopback().await;
    let url = format!("http://{}", silent.local_addr().unwrap());
    let ask = json!({"url": login.url(), "path": "/check"});
    gateway.set_routes(json!([{"path": "/a", "url": url, "auth-request": ask, "timeout": "1s"}]));

    for (answer, status) in [("200", 504), ("500", 503)] {
        login.respond_with(Message::new(answer, &[("set-cookie", "s=2")]));
        // On a busy machine, the timeout can pass before the service has answered.
        let has_cookie = async || {
            let response = gateway.get("/a", &[]).await;
            (response.status == status && response.headers.get("set-cookie")? == "s=2")
                .then_some(())
        };
        wait_until("the cookie arrives", STEP_TIMEOUT, has_cookie)
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn only_a_browser_without_a_session_is_sent_to_the_login() {
    let (gateway, login, _shop) = start().await;
    let ask = json!({"url": login.url(), "path": "/check", "login": "/in?rd={uri}&from={url}"});
    gateway.set_routes(json!([{"path": "/a", "status": 200, "auth-request": ask}]));
    let mut client = gateway.client().await;

    for (answer, method, accept, status) in [
        ("401", "GET", "text/html", 302),
        ("401", "POST", "text/html", 303),
        ("401", "GET", "application/json", 401),
        ("403", "GET", "text/html", 403),
    ] {
        login.respond_with(Message::new(answer, &[]));
        let response = client
            .call_with(method, "/a?b=1&c=%2F", &[("accept", accept)], "")
            .await;
        assert_eq!(response.status, status, "{answer} {method} {accept}");

        let uri = "%2Fa%3Fb%3D1%26c%3D%252F";
        let location = format!("/in?rd={uri}&from=http%3A%2F%2Flocalhost{uri}");
        assert_eq!(
            response
                .headers
                .get("location")
                .is_some_and(|sent| *sent == location),
            status < 400
        );
    }
}

#[test]
fn login_that_a_client_could_steer_is_refused() {
    for login in [
        "{url}",
        "/{uri}",
        "//id.test",
        "id.test/in",
        "https://{url}/",
        "/in?rd={path}",
        "/in?rd=$uri",
    ] {
        let ask = json!({"url": "http://a/check", "login": login});
        let routes = json!([{"path": "/a", "status": 200, "auth-request": ask}]);
        let error = serde_json::from_value::<crate::routing::RoutingSettings>(routes).unwrap_err();
        assert!(
            error.to_string().contains("/oauth2/start?rd={uri}"),
            "{login}: {error}"
        );
    }
}

#[tokio::test]
async fn lifetime_of_a_route_is_for_browsers_unless_it_says_public() {
    let (gateway, login, _shop) = start().await;
    let ask = json!({"url": login.url(), "path": "/check"});
    for (written, sent) in [
        ("max-age=9", "private, max-age=9"),
        ("public, max-age=9", "public, max-age=9"),
    ] {
        let changes = json!({"set": {"cache-control": written}});
        gateway.set_routes(json!([{"path": "/a", "status": 200, "auth-request": ask, "response-headers": changes}]));
        assert_eq!(gateway.get("/a", &[]).await.headers["cache-control"], sent);
    }
}
