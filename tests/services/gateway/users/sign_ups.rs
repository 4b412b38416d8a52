//! Sign-ups in every kind of database: ids from the clock never repeat, and a retry creates no second user.

use std::{collections::BTreeSet, sync::Arc};

use catena_api::user::{DeleteUserRequest, PatchUserRequest, users_server::Users};
use catena_app::data::{Database, values};
use catena_client::{Kv, request};
use catena_services::user::UserIds;
use futures_util::future::join_all;
use tempfile::tempdir;
use tonic::{Code, Request};

use super::{
    database_identity::{absent_store, sqlite, wait_for_service},
    instance::{UserInstance, app},
};
use crate::fixture::start_store;

async fn open(kv: &Arc<dyn Kv>, url: &str, ids: UserIds) -> UserInstance {
    let instance = UserInstance::with_ids(app(kv, "default"), url, ids).await;
    wait_for_service(&instance).await;
    instance
}

/// Puts the users back to the moment after this id was given out, with their sequence, as a restore does.
async fn restore(kv: &Arc<dyn Kv>, url: &str, last_id: i64) {
    let reset = match url.split(':').next().unwrap() {
        "store" => {
            let mut later = request::delete_prefix("/users/v1/default/");
            later.key = format!("/users/v1/default/ids/{:019}", last_id + 1).into();
            return kv.delete_range(later).await.map(drop).unwrap();
        }
        "sqlite" => format!("UPDATE sqlite_sequence SET seq = {last_id} WHERE name = 'users'"),
        "postgres" => format!("ALTER TABLE users ALTER id RESTART WITH {}", last_id + 1),
        _ => format!("ALTER TABLE users AUTO_INCREMENT = {}", last_id + 1),
    };

    let database = Database::open_unchanged(url).await.unwrap();
    for statement in [format!("DELETE FROM users WHERE id > {last_id}"), reset] {
        database.execute(&statement, values![]).await.unwrap();
    }
    database.close().await;
}

/// Checks this empty database.
pub(super) async fn check_sign_ups(url: &str) {
    let (_store, kv) = start_store().await;
    check_restores(&kv, url).await;
    for ids in [UserIds::Clock, UserIds::Counted] {
        restore(&kv, url, 0).await;
        check_retries(&kv, url, ids).await;
    }
}

/// Y10. The users have counted ids first, as after an upgrade.
async fn check_restores(kv: &Arc<dyn Kv>, url: &str) {
    let counting = open(kv, url, UserIds::Counted).await;
    let mut given = BTreeSet::new();
    for expected in [1, 2] {
        given.insert(counting.create("").await.unwrap().id);
        assert_eq!(given.last(), Some(&expected));
    }

    let instances = [
        open(kv, url, UserIds::Clock).await,
        open(kv, url, UserIds::Clock).await,
    ];
    for kept_users in [None, Some(5), Some(1), Some(0)] {
        if let Some(count) = kept_users {
            let last_id = given.iter().take(count).next_back();
            restore(kv, url, last_id.copied().unwrap_or(0)).await;
            assert_eq!(counting.list().await.unwrap().len(), count);
        }

        let sign_ups = (0..8).map(|number| instances[number % 2].create(""));
        for created in join_all(sign_ups).await {
            let id = created.unwrap().id;
            assert!(given.insert(id), "{id} is in {given:?}");
            assert!(id < 1 << 53, "JavaScript cannot read {id}");
        }
    }

    for instance in instances.into_iter().chain([counting]) {
        instance.service.close().await;
    }
}

/// Y13.
async fn check_retries(kv: &Arc<dyn Kv>, url: &str, ids: UserIds) {
    let instances = [open(kv, url, ids).await, open(kv, url, ids).await];
    let [first, second] = &instances;

    for email in [String::new(), format!("{ids:?}@example.com")] {
        let key = format!("key for {ids:?}");
        let retries =
            (0..4).map(|number| instances[number % 2].create_with_key(&email, Some(&key)));
        let created: Vec<_> = join_all(retries)
            .await
            .into_iter()
            .map(Result::unwrap)
            .collect();
        assert_eq!(created, vec![created[0].clone(); 4]);
        assert_eq!(first.list().await.unwrap(), created[..1]);

        let other_request = first.create_with_key("other@example.com", Some(&key)).await;
        assert!(
            other_request
                .unwrap_err()
                .message()
                .contains("different request")
        );

        // A retry does not show what an administrator has changed since.
        let change = PatchUserRequest {
            id: created[0].id,
            age: Some(77),
            ..PatchUserRequest::default()
        };
        first.users.patch(Request::new(change)).await.unwrap();
        assert_eq!(
            second.create_with_key(&email, Some(&key)).await.unwrap(),
            created[0]
        );

        // After a deletion, the same request is a new sign-up.
        let delete = |id| second.users.delete(Request::new(DeleteUserRequest { id }));
        delete(created[0].id).await.unwrap();
        let retries = instances
            .iter()
            .map(|instance| instance.create_with_key(&email, Some(&key)));
        let [again, same] = <[_; 2]>::try_from(join_all(retries).await)
            .unwrap()
            .map(Result::unwrap);
        assert_eq!(again, same);
        assert_ne!(again.id, created[0].id);

        if !email.is_empty() {
            let refusal = first.create_with_key(&email, Some("another key")).await;
            assert_eq!(refusal.unwrap_err().code(), Code::AlreadyExists);
        }
        delete(again.id).await.unwrap();
    }

    for instance in instances {
        instance.service.close().await;
    }
}

#[tokio::test]
async fn sign_ups_in_sqlite_repeat_no_id_and_no_user() {
    check_sign_ups(&sqlite(&tempdir().unwrap(), "a")).await;
}

#[tokio::test]
async fn sign_ups_in_the_store_repeat_no_id_and_no_user() {
    check_sign_ups("store:").await;
}

#[tokio::test]
async fn sign_up_in_sqlite_needs_no_store() {
    let (_store, kv) = start_store().await;
    let directory = tempdir().unwrap();
    let url = sqlite(&directory, "a");
    open(&kv, &url, UserIds::Clock).await.service.close().await;

    let alone = open(&absent_store(), &url, UserIds::Clock).await;
    let created = alone.create("").await.unwrap();
    assert_eq!(alone.list().await.unwrap(), [created]);
}
