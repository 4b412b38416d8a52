//! The promise: a header that the gateway vouches for to an instance never reaches it from a client.

use catena_registry::Scheme;
use framework::wait_until;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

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

/// The ways in which a route can name an instance that is registered as `name` and as `name-too`.
fn targets(name: &str, instance: &EchoService) -> [Value; 4] {
    [
        json!({"service": name}),
        json!({"service": format!("{name}-too")}),
        json!({"url": instance.url()}),
        json!({"url": format!("http://localhost:{}", instance.address.port())}),
    ]
}

/// G3.
#[tokio::test]
async fn verified_headers_agree_with_the_model() {
    let gateway = TestGateway::start().await;
    let login = EchoService::start().await;
    let instances = [
        ("shop", EchoService::start().await),
        ("blog", EchoService::start().await),
    ];
    let mut registrations = Vec::new();
    for (name, instance) in &instances {
        for name in [(*name).to_owned(), format!("{name}-too")] {
            registrations.push(
                gateway
                    .register(Scheme::Http, instance.address, (&name, ""))
                    .await,
            );
            gateway.set_routes(json!([{"path": "/", "service": name}]));
            gateway.wait_for("/").await;
        }
        instance.take_requests();
    }

    let mut client = gateway.client().await;
    for seed in 0..60 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut routes, mut reached, mut is_vouched) = (Vec::new(), Vec::new(), [false; 2]);
        for position in 0..4 {
            let index = random.random_range(0..instances.len());
            let (name, instance) = &instances[index];
            let mut route = targets(name, instance).choose(&mut random).unwrap().clone();
            route["path"] = format!("/{position}").into();
            if random.random_bool(0.3) {
                let header = SPELLINGS[..4].choose(&mut random).unwrap();
                route["auth-request"] =
                    json!({"url": login.url(), "path": "/check", "headers": [header]});
                is_vouched[index] = true;
            }
            routes.push(route);
            reached.push(index);
        }
        gateway.set_routes(json!(routes));

        for (position, index) in reached.into_iter().enumerate() {
            let header = *SPELLINGS.choose(&mut random).unwrap();
            let response = client
                .call_with("GET", &format!("/{position}"), &[(header, "forged")], "")
                .await;
            assert_eq!(response.status, 200, "{response:?}");

            // The gateway also checks the health of instances.
            let mut requests = instances[index].1.take_requests().into_iter();
            let request = requests
                .find(|it| it.line == format!("GET /{position}"))
                .unwrap();

            // An unrelated upstream may rely on the client's value.
            assert_eq!(
                has_forged(&request),
                !is_vouched[index],
                "the model disagrees: {header} for /{position} with {}",
                json!(routes)
            );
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
async fn separate_service_of_auth_request_gets_the_value_that_it_is_to_check() {
    let gateway = TestGateway::start().await;
    let (shop, login) = (EchoService::start().await, EchoService::start().await);
    let ask = json!({"url": login.url(), "path": "/check", "headers": ["x-tenant"]});
    gateway.set_routes(json!([{"path": "/cart", "url": shop.url(), "auth-request": ask}]));

    gateway.get("/cart", &[("x-tenant", "forged")]).await;
    assert!(has_forged(&login.take_requests()[0]));
    assert!(!has_forged(&shop.take_requests()[0]));
}
