//! The user API: create, read, update, delete, list. The checks are shared by all databases.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::fs::PermissionsExt,
    time::{Duration, Instant},
};

use rand::{
    SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use serde_json::{Value, json};

use crate::fixture::{
    Options, TestGateway, Transport,
    http_client::{Client, Response, VERSIONS, Version},
};

/// Number of concurrently created users.
const CONCURRENT_CREATES: usize = 1000;

/// How long a refused creation is repeated.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

async fn create(client: &mut Client, body: Value) -> Response {
    client.call("POST", "/users", Some(&body.to_string())).await
}

fn id(response: &Response) -> i64 {
    response.json()["data"]["id"]
        .as_i64()
        .unwrap_or_else(|| panic!("{response:?}"))
}

/// Any number of users can be without an email address, and no two users have the same one.
async fn check_optional_addresses(gateway: &TestGateway) {
    let mut client = Client::connect(VERSIONS[0], gateway.address()).await;
    let mut random = StdRng::seed_from_u64(86);
    let emails = [
        None,
        Some(json!(null)),
        Some(json!("")),
        Some(json!("a@optional.test")),
        Some(json!("A@optional.test")),
        Some(json!("b@optional.test")),
    ];

    // The address of each user, by the user's path.
    let mut users = BTreeMap::<String, String>::new();
    for _ in 0..80 {
        let given = emails.choose(&mut random).unwrap();
        let mut body = json!({"name": "Bob", "age": 30});
        if let Some(email) = given {
            body["email"] = email.clone();
        }

        let method = *["POST", "PUT", "PATCH"].choose(&mut random).unwrap();
        let path = match users.keys().choose(&mut random) {
            _ if method == "POST" => "/users".to_owned(),
            Some(path) => path.clone(),
            None => continue,
        };
        let email = match given {
            None if method == "PATCH" => users[&path].clone(),
            _ => body["email"].as_str().unwrap_or_default().to_owned(),
        };

        let response = client.call(method, &path, Some(&body.to_string())).await;
        let is_taken = users
            .iter()
            .any(|(other, taken)| *other != path && taken.eq_ignore_ascii_case(&email));
        if is_taken && !email.is_empty() {
            assert_eq!(response.status, 409, "{method} {body}");
        } else {
            assert_eq!(response.json()["data"]["email"], email, "{method} {body}");
            users.insert(format!("/users/{}", id(&response)), email);
        }
    }

    for (path, email) in users {
        let stored = client.call("GET", &path, None).await;
        assert_eq!(stored.json()["data"]["email"], email);
        assert_eq!(client.call("DELETE", &path, None).await.status, 204);
    }
}

/// Checks creation, updates, conflicts and deletion of a user.
pub(crate) async fn check_user_lifecycle(gateway: &TestGateway) {
    check_optional_addresses(gateway).await;

    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let email = format!("Alice.{version:?}@example.com");
        let created = create(
            &mut client,
            json!({"name": "艾丽丝", "email": email, "age": 0}),
        )
        .await;
        let id = id(&created);
        let path = format!("/users/{id}");
        assert_eq!(
            (
                created.status,
                created.headers["location"].to_str().unwrap()
            ),
            (201, path.as_str())
        );
        let user = json!({"id": id, "name": "艾丽丝", "email": email, "age": 0});
        assert_eq!(
            created.json(),
            json!({"code": 201, "message": "success", "data": user})
        );
        assert_eq!(client.call("GET", &path, None).await.json()["data"], user);
        let short = client.call("GET", &format!("/user/{id}"), None).await;
        assert_eq!(
            short.json()["data"],
            json!({"id": id, "name": "艾丽丝", "age": 0})
        );

        let same = create(
            &mut client,
            json!({"name": "b", "email": email.to_uppercase()}),
        )
        .await;
        assert_eq!(
            (same.status, same.reason().as_str()),
            (409, "USER_ALREADY_EXISTS")
        );

        let change = r#"{"name":"Bob"}"#;
        let patched = client.call("PATCH", &path, Some(change)).await;
        assert_eq!(
            patched.json()["data"],
            json!({"id": id, "name": "Bob", "email": email, "age": 0})
        );
        let cleared = client.call("PATCH", &path, Some(r#"{"age":null}"#)).await;
        assert!(cleared.json()["data"]["age"].is_null(), "{cleared:?}");
        let named = client.call("PATCH", &path, Some(r#"{"name":null}"#)).await;
        assert_eq!(named.reason(), "VALIDATION_FAILED");
        let other = format!("new.{version:?}@example.com");
        let whole = json!({"name": "Carol", "email": other, "age": 150});
        let updated = client.call("PUT", &path, Some(&whole.to_string())).await;
        assert_eq!(
            updated.json()["data"],
            json!({"id": id, "name": "Carol", "email": other, "age": 150})
        );
        // After the change, another user can take the old email address.
        let next = create(&mut client, json!({"name": "d", "email": email})).await;
        let conflict = client
            .call("PATCH", &path, Some(&json!({"email": email}).to_string()))
            .await;
        assert_eq!(
            (next.status, conflict.reason().as_str()),
            (201, "USER_ALREADY_EXISTS")
        );

        let deleted = client.call("DELETE", &path, None).await;
        assert_eq!((deleted.status, deleted.body.as_str()), (204, ""));
        for (method, body) in [
            ("GET", None),
            ("DELETE", None),
            ("PATCH", Some(change)),
            ("PUT", Some(&*whole.to_string())),
        ] {
            let response = client.call(method, &path, body).await;
            assert_eq!(response.reason(), "USER_NOT_FOUND", "{method}");
        }
    }
}

/// Checks that ids are not reused, not even that of the last user after its deletion.
pub(crate) async fn check_ids_are_not_reused(gateway: &TestGateway) {
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let mut last = 0;
    for _ in 0..3 {
        let created = create(
            &mut client,
            json!({"name": "x", "email": "once@example.com"}),
        )
        .await;
        let id = id(&created);
        assert!(id > last, "{id} after {last}");

        last = id;
        assert_eq!(
            client
                .call("DELETE", &format!("/users/{id}"), None)
                .await
                .status,
            204
        );
    }
}

/// Creates a user, and retries while the service is overloaded or the request times out, as happens
/// on a slow disk. Each attempt uses another email address, because the outcome of a timed-out
/// request is unknown.
async fn create_with_retries(client: &mut Client, name: &str) -> i64 {
    let start = Instant::now();
    for attempt in 0_u64.. {
        let email = format!("{name}-{attempt}@example.com");
        let created = create(client, json!({"name": "many", "email": email})).await;
        if !matches!(created.status, 503 | 504) {
            return id(&created);
        }
        assert!(start.elapsed() < RETRY_TIMEOUT, "{created:?}");
        // Without pauses that differ, all clients keep a busy machine from opening any connection.
        tokio::time::sleep(Duration::from_secs(attempt.min(8)).mul_f64(rand::random())).await;
    }
    unreachable!("the loop ends only with a response")
}

/// Checks that concurrently created users get distinct ids and that the list contains each once.
pub(crate) async fn check_concurrent_creates(gateway: &TestGateway) {
    let address = gateway.address();
    let mut tasks = tokio::task::JoinSet::new();
    let connections = 20;
    for part in 0..connections {
        tasks.spawn(async move {
            let mut client = Client::connect(Version::Http1, address).await;
            let mut ids = Vec::new();
            for number in 0..CONCURRENT_CREATES / connections {
                ids.push(create_with_retries(&mut client, &format!("many-{part}-{number}")).await);
            }
            ids
        });
    }
    let ids: Vec<i64> = tasks.join_all().await.into_iter().flatten().collect();
    let distinct: BTreeSet<i64> = ids.iter().copied().collect();
    assert_eq!(
        (ids.len(), distinct.len()),
        (CONCURRENT_CREATES, CONCURRENT_CREATES)
    );

    let mut client = Client::connect(Version::Http2, address).await;
    let (mut listed, mut path) = (Vec::new(), "/users?limit=100".to_owned());
    loop {
        let page = client.call("GET", &path, None).await.json();
        let users = page["data"]["users"].as_array().unwrap();
        listed.extend(users.iter().map(|user| user["id"].as_i64().unwrap()));
        let Some(cursor) = page["data"]["next_cursor"].as_str() else {
            break;
        };
        path = format!("/users?limit=100&cursor={cursor}");
    }
    assert!(listed.is_sorted_by(|a, b| a < b));
    assert!(distinct.is_subset(&listed.into_iter().collect()));
}

#[tokio::test]
async fn users_in_sqlite_in_process() {
    let gateway = TestGateway::start().await;
    check_user_lifecycle(&gateway).await;
    check_ids_are_not_reused(&gateway).await;
}

#[tokio::test]
async fn users_in_sqlite_over_a_channel() {
    let gateway = TestGateway::start_with(Options {
        transport: Transport::Channel,
        ..Options::default()
    })
    .await;
    check_user_lifecycle(&gateway).await;
    check_ids_are_not_reused(&gateway).await;
}

/// Users have personal data, which other accounts of the machine must not read.
#[tokio::test]
async fn only_the_owner_can_read_an_sqlite_database() {
    let gateway = TestGateway::start().await;
    for file in gateway.directory.path().read_dir().unwrap() {
        let file = file.unwrap();
        let mode = file.metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{file:?}");
    }
}

#[tokio::test]
async fn concurrently_created_users_get_distinct_ids() {
    check_concurrent_creates(&TestGateway::start().await).await;
}
