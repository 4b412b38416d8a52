//! REST and gRPC return the same result for thousands of random user ids, both with the service in
//! the gateway's process and over a channel.

use std::fmt::Write;

use catena_api::{
    example::{UserRequest, user_service_client::UserServiceClient},
    user::{CreateUserRequest, DeleteUserRequest, users_client::UsersClient},
};
use catena_middleware::Error;
use catena_registry::Scheme;
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use serde_json::{Value, json};

use crate::fixture::{
    Options, TestGateway, Transport,
    http_client::{Client, Version},
};

/// Number of random ids in each test.
const IDS: usize = 5_000;

/// Number of users that are created first.
const USERS: i64 = 20;

/// A random id: that of an existing or a missing user, or an invalid one.
fn random_id(rng: &mut SmallRng) -> String {
    const ODD: [&str; 12] = [
        "0",
        "-1",
        "+1",
        "01",
        "1.0",
        "1e3",
        " 1",
        "9223372036854775807",
        "9223372036854775808",
        "%31",
        "用户",
        "a/b",
    ];

    match rng.random_range(0..4) {
        0 | 1 => rng.random_range(1..USERS * 2).to_string(),
        2 => (*ODD.choose(rng).unwrap()).to_owned(),
        _ => {
            // Paths with dot segments or NUL are refused by the gateway.
            let length = rng.random_range(1..8);
            let characters = (0..length).map(|_| rng.random_range('\u{1}'..='\u{2ff}'));
            let text: String = characters.collect();
            text.replace('.', "-")
        }
    }
}

fn percent_encode(text: &str) -> String {
    text.bytes().fold(String::new(), |mut path, byte| {
        write!(path, "%{byte:02X}").unwrap();
        path
    })
}

async fn create_users(gateway: &TestGateway) {
    let mut users = UsersClient::new(gateway.user_channel());
    for number in 0..USERS {
        let request = CreateUserRequest {
            name: Some(format!("user {number}")),
            email: Some(format!("{number}@example.com")),
            age: (number % 3 > 0).then_some(number),
        };
        let user = users.create(request).await.unwrap().into_inner();
        if number % 5 == 0 {
            users
                .delete(DeleteUserRequest { id: user.id })
                .await
                .unwrap();
        }
    }
}

/// The gRPC response in the JSON form that REST uses.
async fn get_over_grpc(
    client: &mut UserServiceClient<tonic::transport::Channel>,
    user_id: String,
) -> Value {
    match client.get_user(UserRequest { user_id }).await {
        Ok(answer) => {
            let user = answer.into_inner();
            json!({"code": 200, "message": "success", "data": {"id": user.id, "name": user.name, "age": user.age}})
        }
        Err(status) => {
            let error = Error::from(status);
            json!({
                "code": error.code(), "message": error.message(), "data": null,
                "reason": error.reason(), "details": error.violations(),
            })
        }
    }
}

async fn check_agreement(transport: Transport, seed: u64) {
    let gateway = TestGateway::start_with(Options {
        transport,
        ..Options::default()
    })
    .await;
    create_users(&gateway).await;

    let mut rest = Client::connect(Version::Http2, gateway.address()).await;
    let mut grpc = UserServiceClient::new(gateway.user_channel());
    let mut rng = SmallRng::seed_from_u64(seed);
    for _ in 0..IDS {
        let id = random_id(&mut rng);
        let answer = rest
            .call("GET", &format!("/user/{}", percent_encode(&id)), None)
            .await;
        let mut body = answer.json();
        assert_eq!(body["code"], answer.status, "seed {seed}, {id:?}");
        body.as_object_mut().unwrap().remove("trace_id");
        assert_eq!(
            body,
            get_over_grpc(&mut grpc, id.clone()).await,
            "seed {seed}, {id:?}"
        );
    }
}

/// A service in the gateway's process and one that the gateway finds through the registry return
/// the same responses.
#[tokio::test]
async fn local_and_discovered_services_answer_alike() {
    let seed = rand::random();
    let gateway = TestGateway::start().await;
    create_users(&gateway).await;

    let options = Options {
        transport: Transport::Discovered,
        ..Options::default()
    };
    let discovering = TestGateway::start_with(options).await;
    let _registered = discovering
        .register(Scheme::Grpc, gateway.user_address, ("user", ""))
        .await;
    discovering.wait_for("/user/1").await;

    let mut local = Client::connect(Version::Http2, gateway.address()).await;
    let mut found = Client::connect(Version::Http2, discovering.address()).await;
    let mut rng = SmallRng::seed_from_u64(seed);
    for _ in 0..IDS {
        let id = random_id(&mut rng);
        let path = format!("/user/{}", percent_encode(&id));
        let language = *["zh", "en"].choose(&mut rng).unwrap();
        let headers = [("accept-language", language)];
        let answers = [
            local.call_with("GET", &path, &headers, "").await,
            found.call_with("GET", &path, &headers, "").await,
        ];
        let [one, other] = answers.map(|answer| {
            let mut body = answer.json();
            body.as_object_mut().unwrap().remove("trace_id");
            (answer.status, body)
        });
        assert_eq!(one, other, "seed {seed}, {id:?}");
    }
    discovering.stop().await;
}

#[tokio::test]
async fn rest_and_grpc_agree_in_process() {
    check_agreement(Transport::Local, rand::random()).await;
}

#[tokio::test]
async fn rest_and_grpc_agree_over_a_channel() {
    check_agreement(Transport::Channel, rand::random()).await;
}
