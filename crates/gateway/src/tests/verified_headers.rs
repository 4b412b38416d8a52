//! The promise: a header that the gateway vouches for reaches no upstream from a client, unless the route
//! asks for it.

use catena_registry::Scheme;
use framework::wait_until;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::json;

use super::fixture::{
    STEP_TIMEOUT, TestGateway,
    echo_service::{EchoService, Message},
    http_client::Version,
};

const SPELLINGS: [&str; 6] = [
    "x-role",
    "x_role",
    "x.role",
    "grpc-metadata-x-role",
    "grpc-metadata-x_role",
    "grpc_metadata_x_role",
];

fn has_forged(request: &Message) -> bool {
    let mut values = request.headers.values().chain(request.trailers.values());
    values.any(|value| value == "forged")
}

/// G3.
#[tokio::test]
async fn verified_headers_agree_with_the_model() {
    let gateway = TestGateway::start().await;
    let login = EchoService::start().await;
    let instances = [EchoService::start().await, EchoService::start().await];

    let mut client = gateway.client().await;
    for seed in 0..60 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut routes, mut reached) = (Vec::new(), Vec::new());
        for position in 0..4 {
            let instance = instances.choose(&mut random).unwrap();
            let mut route = json!({"path": format!("/{position}"), "url": instance.url()});
            if random.random_bool(0.3) {
                let header = SPELLINGS[..4].choose(&mut random).unwrap();
                route["auth-request"] =
                    json!({"url": login.url(), "path": "/check", "headers": [header]});
            } else if random.random_bool(0.4) {
                route["pass-headers"] = json!(SPELLINGS[..2].choose(&mut random));
            }
            routes.push(route);
            reached.push(instance);
        }
        gateway.set_routes(json!(routes));
        let is_vouched = routes.iter().any(|route| route["auth-request"].is_object());

        for (position, instance) in reached.into_iter().enumerate() {
            for header in SPELLINGS {
                let path = format!("/{position}");
                let headers = [(header, "forged")];
                let response = client.call_with("GET", &path, &headers, "").await;
                assert_eq!(response.status, 200);

                assert_eq!(
                    has_forged(&instance.take_requests()[0]),
                    !is_vouched || routes[position]["pass-headers"] == header,
                    "the model disagrees: {header} for {path} with {}",
                    json!(routes)
                );
            }
        }
    }
}

/// G3.
#[tokio::test]
async fn verified_header_reaches_its_instance_neither_in_a_question_nor_a_copy_nor_a_trailer() {
    let gateway = TestGateway::start().await;
    let (shop, blog) = (EchoService::start().await, EchoService::start().await);
    let _registration = gateway
        .register(Scheme::Http, shop.address, ("shop", ""))
        .await;
    let ask = json!({"service": "shop", "path": "/check", "headers": ["x-role"]});
    gateway.set_routes(json!([
        {"path": "/cart", "service": "shop", "auth-request": ask},
        {"path": "/news", "url": blog.url(), "mirror": "shop"},
    ]));
    gateway.wait_for("/cart").await;
    shop.take_requests();

    for path in ["/cart", "/news"] {
        let mut request = Message::new(
            &format!("POST {path}"),
            &[("x-role", "forged"), ("trailer", "x-role")],
        );
        request.body = "tea".into();
        request.trailers.insert("x-role", "forged".parse().unwrap());
        assert_eq!(
            request.send(Version::Http2, gateway.address()).await.line,
            "200"
        );
    }

    let mut received = Vec::new();
    let all_have_arrived = async || {
        received.extend(shop.take_requests());
        (received.len() == 3).then_some(())
    };
    wait_until("the copy arrives", STEP_TIMEOUT, all_have_arrived)
        .await
        .unwrap();
    assert!(!received.iter().any(has_forged), "{received:?}");
}

#[tokio::test]
async fn service_of_auth_request_gets_a_passed_header_and_the_upstream_only_its_answer() {
    let gateway = TestGateway::start().await;
    let (shop, login) = (EchoService::start().await, EchoService::start().await);
    let ask = json!({"url": login.url(), "path": "/check", "headers": ["x-tenant"]});
    gateway.set_routes(json!([
        {"path": "/cart", "url": shop.url(), "auth-request": ask, "pass-headers": ["x-tenant"]},
        {"path": "/orders", "url": shop.url(), "auth-request": ask},
    ]));

    for (path, is_in_question) in [("/cart", true), ("/orders", false)] {
        gateway.get(path, &[("x-tenant", "forged")]).await;
        assert_eq!(has_forged(&login.take_requests()[0]), is_in_question);
        assert!(!has_forged(&shop.take_requests()[0]));
    }
}

#[tokio::test]
async fn client_escapes_no_limit_with_a_verified_header() {
    let gateway = TestGateway::start().await;
    let login = EchoService::start().await;
    let ask = json!({"url": login.url(), "path": "/check", "headers": ["x-tenant"]});
    let limit = json!({"rate": "1/24h", "by": {"header": "x-tenant"}});
    gateway.set_routes_and_policies(
        json!([{"path": "/cart", "status": 200, "auth-request": ask}]),
        json!({"paths": [{"path": "/cart", "limits": [limit]}]}),
    );

    for (tenant, status) in [("a", 200), ("b", 429)] {
        let response = gateway.get("/cart", &[("x-tenant", tenant)]).await;
        assert_eq!(response.status, status);
    }
}
