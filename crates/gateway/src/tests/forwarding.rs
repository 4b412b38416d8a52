//! What routes do beyond the comparison with nginx: the servers of a `url`,
//! prefixes, trailers and origins.

use std::fs;

use axum::{
    Router,
    extract::WebSocketUpgrade,
    http::{HeaderMap, StatusCode},
    response::IntoResponse,
};
use catena_middleware::serve::{ConnectionLimits, ServerTls, ServerTlsFiles, serve_with_tls};
use catena_registry::Scheme;
use framework::{free_port, wait_until};
use serde_json::json;
use tokio::net::TcpListener;

use super::fixture::{
    STEP_TIMEOUT, TestGateway,
    echo_service::{EchoService, Message},
    http_client::Version,
};
use crate::LiveFeatureSettings;

async fn get(gateway: &TestGateway, path: &str, headers: &[(&'static str, &str)]) -> Message {
    let request = Message::new(&format!("GET {path}"), headers);
    request.send(Version::Http1, gateway.address()).await
}

#[tokio::test]
async fn servers_of_a_url_share_the_requests_and_a_dead_one_is_skipped() {
    let gateway = TestGateway::start().await;
    let servers = [EchoService::start().await, EchoService::start().await];
    let dead = format!("http://127.0.0.1:{}", free_port());
    let urls = [dead, servers[0].url(), servers[1].url()].map(|url| format!("{url}/v1"));
    gateway.set_routes(json!([{"path": "/{*rest}", "url": urls}]));

    for server in &servers {
        let request = wait_until("the server gets a request", STEP_TIMEOUT, async || {
            let request = Message::new("POST /a?b", &[]);
            let response = request.send(Version::Http1, gateway.address()).await;
            assert_eq!(response.line, "200");
            server.take_requests().pop()
        });
        let request = request.await.unwrap();
        assert_eq!(request.line, "POST /v1/a?b");
        assert_eq!(request.headers["host"], server.address.to_string());
    }
}

#[tokio::test]
async fn a_route_trusts_only_its_own_certificates() {
    let gateway = TestGateway::start().await;
    let create = |()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let [own, other] = [(); 2].map(create);
    let dir = tempfile::tempdir().unwrap();
    let files = ServerTlsFiles {
        certificate: dir.path().join("server.pem"),
        key: dir.path().join("server.key"),
        client_ca: None,
    };
    fs::write(&files.certificate, own.cert.pem()).unwrap();
    fs::write(&files.key, own.signing_key.serialize_pem()).unwrap();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (router, tls) = (
        Router::new().fallback(async || "fine"),
        ServerTls::open(files).unwrap(),
    );
    let server = serve_with_tls(listener, router, ConnectionLimits::HTTP, Some(tls)).unwrap();
    let url = format!("https://{}", server.address());
    gateway.set_routes(json!([
        {"path": "/own", "url": url, "trust": own.cert.pem()},
        {"path": "/other", "url": url, "trust": other.cert.pem()},
        {"path": "/system", "url": url},
    ]));

    for (path, status) in [("/own", "200"), ("/other", "503"), ("/system", "503")] {
        assert_eq!(get(&gateway, path, &[]).await.line, status, "{path}");
    }

    let plain = json!({"path": "/", "url": "http://shop", "trust": own.cert.pem()});
    let error = serde_json::from_value::<LiveFeatureSettings>(json!({"routes": [plain]}));
    assert!(error.unwrap_err().to_string().contains("https://"));
}

/// The test's address is on this machine, so it counts as a trusted proxy.
#[tokio::test]
async fn only_a_route_can_name_another_path_in_a_header() {
    let gateway = TestGateway::behind_a_proxy().await;
    let service = EchoService::start().await;
    let own_header = json!({"set": {"x-original-url": "{path}"}});
    gateway.set_routes(json!([
        {"path": "/open", "url": service.url()},
        {"path": "/own", "url": service.url(), "request-headers": own_header},
    ]));

    for name in ["x-original-url", "x_original_url", "x-rewrite-url"] {
        let headers = [(name, "/admin"), ("x-real-ip", "192.0.2.1")];
        get(&gateway, "/open", &headers).await;
        let request = service.take_requests().remove(0);
        assert!(!request.headers.contains_key(name), "{name}");
        assert_eq!(request.headers["x-real-ip"], "192.0.2.1");
    }

    get(&gateway, "/own", &[("x-original-url", "/admin")]).await;
    let request = service.take_requests().remove(0);
    assert_eq!(request.headers["x-original-url"], "/own");
}

#[tokio::test]
async fn redirects_stay_below_the_path_of_the_route() {
    let gateway = TestGateway::behind_a_proxy().await;
    let service = EchoService::start().await;
    let url = format!("{}/v1", service.url());
    gateway.set_routes(json!([
        {"path": "/app/{*rest}", "url": service.url(), "rewrite": "/{*rest}"},
        {"path": "/shop/{*rest}", "url": url, "rewrite": "/{*rest}"},
    ]));
    get(&gateway, "/app/home", &[("x-forwarded-prefix", "/outer/")]).await;

    let request = service.take_requests().remove(0);
    assert_eq!(request.headers["x-forwarded-prefix"], "/outer/app");

    for (path, location, expected) in [
        ("/app/home", "/app/login", "/app/login"),
        ("/shop/cart", "/v1/login?a", "/shop/login?a"),
        ("/shop/cart", &format!("{url}?a"), "/shop/?a"),
        ("/shop/cart", "/v10/login", "/v10/login"),
        ("/shop/cart", "login", "login"),
    ] {
        service.respond_with(Message::new("302", &[("location", location)]));
        let response = get(&gateway, path, &[]).await;
        assert_eq!(response.headers["location"], expected, "{location}");
    }
}

#[tokio::test]
async fn trailers_after_a_body_of_known_length_reach_the_service_and_its_mirror() {
    let gateway = TestGateway::start().await;
    let (service, mirror) = (EchoService::start().await, EchoService::start().await);
    let _registered = gateway
        .register(Scheme::Http, mirror.address, ("next", ""))
        .await;

    gateway.set_routes(json!([
        {"path": "/files", "url": service.url(), "mirror": "next"},
        {"path": "/next", "service": "next"},
    ]));
    gateway.wait_for("/next").await;
    mirror.take_requests();

    let announced = ("trailer", "x-sum, x-user-id, x-real-ip");
    let mut request = Message::new("PUT /files", &[("content-length", "5"), announced]);
    request.body = "hello".into();

    let trailers = [("x-sum", "7"), ("x-user-id", "1"), ("x-real-ip", "::1")];
    request.trailers = Message::new("", &trailers).headers;
    let response = request.send(Version::Http2, gateway.address()).await;
    assert_eq!(response.line, "200");

    for receiver in [service, mirror] {
        let take = async || receiver.take_requests().pop();
        let received = wait_until("the request arrives", STEP_TIMEOUT, take).await;
        let received = received.unwrap();
        assert_eq!(received.body, "hello");
        assert_eq!(received.trailers, Message::new("", &trailers[..1]).headers);
    }
}

#[tokio::test]
async fn path_that_is_not_utf_8_reaches_the_service_unless_a_rule_refuses_it() {
    let gateway = TestGateway::start().await;
    let service = EchoService::start().await;
    gateway.set_routes(json!([
        {"path": "/files/{*rest}", "url": service.url()},
        {"path": "/files/staff/{*rest}", "status": 403},
    ]));

    for path in ["/files/caf%E9.pdf", "/files/%B1%A8%B8%E6.doc"] {
        assert_eq!(get(&gateway, path, &[]).await.line, "200");
        assert_eq!(service.take_requests()[0].line, format!("GET {path}"));
    }
    for (path, status) in [
        ("/files/staff/caf%E9.pdf", "403"),
        ("/files/STAFF%2F%E9", "403"),
        ("/files/staff;%E9/a", "403"),
        ("/files/%E9%2F..%2Fstaff", "400"),
        ("/files/%E9%00", "400"),
        ("/files/%E9%zz", "400"),
    ] {
        assert_eq!(get(&gateway, path, &[]).await.line, status, "{path}");
    }
}

/// G13.
#[tokio::test]
async fn body_of_unknown_length_reaches_the_service_with_its_length() {
    let gateway = TestGateway::start().await;
    let service = EchoService::start().await;
    gateway.set_routes(json!([
        {"path": "/default", "url": service.url(), "body-bytes-max": 300_000},
        {"path": "/stream", "url": service.url(), "buffer-requests": false},
    ]));
    let upload = |line, length: usize| {
        let mut request = Message::new(line, &[("transfer-encoding", "chunked")]);
        request.body = (0..length).map(|index| (index % 251) as u8).collect();
        request
    };

    for version in [Version::Http1, Version::Http2] {
        // In memory, in a file that is read at once, and in a file that is read in parts.
        for length in [1, 16_384, 16_385, 300_000] {
            for line in ["POST /default", "GET /default"] {
                let request = upload(line, length);
                assert_eq!(request.send(version, gateway.address()).await.line, "200");
                let received = service.take_requests().remove(0);
                assert_eq!(received.headers["content-length"], length.to_string());
                assert!(!received.headers.contains_key("transfer-encoding"));
                assert!(received.body == request.body, "{line}: {length} bytes");
            }
        }

        let too_long = upload("POST /default", 300_001);
        assert_eq!(too_long.send(version, gateway.address()).await.line, "413");
        assert!(service.take_requests().is_empty());

        let streamed = upload("POST /stream", 300_000);
        assert_eq!(streamed.send(version, gateway.address()).await.line, "200");
        let received = service.take_requests().remove(0);
        assert_eq!(received.headers["transfer-encoding"], "chunked");
    }
}

/// Accepts a WebSocket if its `Origin` passes the check that the header `x-check` names.
async fn check_origin(headers: HeaderMap, upgrade: WebSocketUpgrade) -> impl IntoResponse {
    let own = format!("http://{}", headers["host"].to_str().unwrap());
    let origin = headers.get("origin");
    let is_accepted = match headers["x-check"] == "required" {
        true => origin.is_some(),
        false => origin.is_none_or(|origin| *origin == own),
    };
    let accept = || upgrade.on_upgrade(async |_socket| {});
    is_accepted.then(accept).ok_or(StatusCode::FORBIDDEN)
}

#[tokio::test]
async fn own_pages_can_open_websockets_however_the_service_checks_the_origin() {
    let gateway = TestGateway::behind_a_proxy().await;
    let router = Router::new().fallback(check_origin);
    let _service = gateway.service(("socket", ""), router).await;
    gateway.set_routes(json!([{"path": "/socket", "service": "socket"}]));
    gateway.wait_for("/socket").await;

    for (check, proxied_host, status) in [
        ("required", "localhost", "101"),
        ("same-as-host", "localhost", "101"),
        // The client has asked a proxy for another site than that of the page.
        ("same-as-host", "shop.example.com", "403"),
    ] {
        let headers = [
            ("x-check", check),
            ("x-forwarded-host", proxied_host),
            ("origin", "http://localhost"),
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ];
        let response = get(&gateway, "/socket", &headers).await;
        assert_eq!(response.line, status, "{check} {proxied_host}");
    }
}
