//! The user service with the database `store:`.

use std::{sync::Arc, time::Duration};

use catena_api::user::{DeleteUserRequest, PatchUserRequest, users_server::Users};
use catena_client::{Kv, Remote, pb::CompactionRequest, request};
use catena_services::user::{UserIds, check_database_url};
use framework::{Cluster, Setup, Target};
use futures_util::future::join_all;
use tonic::{Code, Request};

use super::instance::{UserInstance, app};
use crate::{
    fixture::{
        Options, TestGateway, Transport,
        http_client::{Client, Version},
        start_store,
    },
    users::api,
};

const COUNTER: &str = "/users/v1/default/last-id";

async fn open_counting(kv: &Arc<dyn Kv>, namespace: &str) -> UserInstance {
    UserInstance::with_ids(app(kv, namespace), "store:", UserIds::Counted).await
}

async fn start_gateway(kv: Arc<dyn Kv>, transport: Transport) -> TestGateway {
    TestGateway::start_with(Options {
        transport,
        database: Some("store:".to_owned()),
        store: Some(kv),
        ..Options::default()
    })
    .await
}

#[tokio::test]
async fn the_store_keeps_users_as_other_databases_do() {
    let (_store, kv) = start_store().await;
    let gateway = start_gateway(kv, Transport::Channel).await;
    api::check_user_lifecycle(&gateway).await;
    api::check_ids_are_not_reused(&gateway).await;
    api::check_concurrent_creates(&gateway).await;
}

#[tokio::test]
async fn a_request_to_a_silent_store_ends_at_its_deadline() {
    let store = Cluster::start(Setup::new(Target::Catena, 1)).await.unwrap();
    let kv = Remote::builder(&[store.endpoints()]).connect();
    let gateway = start_gateway(Arc::new(kv.unwrap()), Transport::Local).await;
    api::check_ids_are_not_reused(&gateway).await;
    store.members[0].pause().unwrap();
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let limit = [("x-request-timeout-ms", "300")];
    let late = client.call_with("GET", "/user/1", &limit, "").await;
    store.members[0].resume().unwrap();
    assert_eq!((late.status, &*late.reason()), (504, "DEADLINE_EXCEEDED"));
}

#[tokio::test]
async fn concurrent_instances_give_an_address_to_one_user_and_lose_no_change() {
    let (_store, kv) = start_store().await;
    let instances = join_all((0..4).map(|_| UserInstance::open(&kv, "store:"))).await;
    let patch = async |instance: usize, request| {
        let users = &instances[instance].users;
        users.patch(Request::new(request)).await
    };
    for round in 0..10 {
        let email = format!("same{round}@example.com");
        let created = join_all(instances.iter().map(|instance| instance.create(&email))).await;
        let (won, lost): (Vec<_>, Vec<_>) = created.into_iter().partition(Result::is_ok);
        assert_eq!(won.len(), 1, "{lost:?}");
        for error in lost {
            assert_eq!(error.unwrap_err().code(), Code::AlreadyExists);
        }

        let id = won[0].as_ref().unwrap().id;
        let other = instances[0]
            .create(&format!("other{round}@example.com"))
            .await;
        let other = other.unwrap().id;
        let change = |id, name: Option<&str>, email: Option<&str>, age| PatchUserRequest {
            id,
            name: name.map(str::to_owned),
            email: email.map(str::to_owned),
            age,
            clear_age: false,
        };
        let wanted = format!("wanted{round}@example.com");
        let (named, aged, moved, rival) = tokio::join!(
            patch(0, change(id, Some("b"), None, None)),
            patch(1, change(id, None, None, Some(7))),
            patch(2, change(id, None, Some(&wanted), None)),
            patch(3, change(other, None, Some(&wanted), None)),
        );
        assert!(named.is_ok() && aged.is_ok(), "{named:?} {aged:?}");
        assert!(moved.is_ok() != rival.is_ok(), "{moved:?} {rival:?}");
        let users = instances[0].list().await.unwrap();
        let user = users.iter().find(|user| user.id == id).unwrap();
        assert_eq!((&*user.name, user.age), ("b", Some(7)));
        assert_eq!(user.email == wanted, moved.is_ok());
    }
}

#[tokio::test]
async fn repeating_an_abandoned_creation_leaves_one_user() {
    let (_store, kv) = start_store().await;
    let instance = UserInstance::open(&kv, "store:").await;
    for number in 0..40 {
        let email = format!("u{number}@example.com");
        let patience = Duration::from_micros(500 * number);
        let _unknown_outcome = tokio::time::timeout(patience, instance.create(&email)).await;
        if let Err(status) = instance.create(&email).await {
            assert_eq!(status.code(), Code::AlreadyExists);
        }
    }

    let emails = instance
        .list()
        .await
        .unwrap()
        .into_iter()
        .map(|user| user.email);
    let expected = (0..40).map(|number| format!("u{number}@example.com"));
    assert_eq!(emails.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
}

#[tokio::test]
async fn ids_count_per_namespace_and_survive_a_compaction() {
    let (_store, kv) = start_store().await;
    let instance = open_counting(&kv, "default").await;
    assert_eq!(instance.create("a@example.com").await.unwrap().id, 1);
    let delete = Request::new(DeleteUserRequest { id: 1 });
    instance.users.delete(delete).await.unwrap();
    let header = kv.range(request::get("a")).await.unwrap().header.unwrap();
    let compaction = CompactionRequest {
        revision: header.revision,
        physical: true,
    };
    kv.compact(compaction).await.unwrap();
    assert_eq!(instance.create("a@example.com").await.unwrap().id, 2);

    let other = open_counting(&kv, "other").await;
    assert_eq!(other.list().await.unwrap(), []);
    assert_eq!(other.create("a@example.com").await.unwrap().id, 1);
}

#[test]
fn urls_are_checked_without_opening_the_database() {
    for url in ["store:", "sqlite:users.db", "postgres://db/users"] {
        assert_eq!(check_database_url(url), Ok(()));
    }
    for (url, expected) in [
        ("store", "must begin with sqlite:"),
        ("store://db:2379", "nothing may follow `store:`"),
    ] {
        assert!(check_database_url(url).unwrap_err().contains(expected));
    }
}

#[tokio::test]
async fn counter_of_an_earlier_release_goes_on_unless_it_asks_for_a_gap() {
    let (_store, kv) = start_store().await;
    let instance = open_counting(&kv, "default").await;
    kv.put(request::put(COUNTER, "offset 500")).await.unwrap();
    assert_eq!(instance.create("").await.unwrap().id, 502);
    assert_eq!(instance.create("").await.unwrap().id, 503);

    kv.put(request::put(COUNTER, "offset 500 gap"))
        .await
        .unwrap();
    let from_clock = instance.create("").await.unwrap().id;
    assert!(from_clock > 1 << 50, "{from_clock}");
}

#[tokio::test]
async fn counter_that_is_behind_continues_after_the_last_user() {
    let (_store, kv) = start_store().await;
    let instance = open_counting(&kv, "default").await;
    instance.create("").await.unwrap();
    kv.put(request::put(COUNTER, "offset 500")).await.unwrap();
    assert_eq!(instance.create("").await.unwrap().id, 503);

    kv.delete_range(request::delete(COUNTER)).await.unwrap();
    assert_eq!(instance.create("").await.unwrap().id, 504);
}
