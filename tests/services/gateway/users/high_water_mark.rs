//! An SQL database that has gone back gives no new user an old id.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use catena_api::user::{CreateUserRequest, users_server::Users};
use catena_app::{
    Outbound,
    data::{Database, murmur2, user_ids::Counter, values},
};
use catena_client::{Kv, Remote, pb::LeaseTimeToLiveRequest, request};
use framework::{Cluster, Setup, Target, wait_until};
use futures_util::future::join_all;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use tempfile::tempdir;
use tonic::{Code, Request};

use super::{
    database_identity::{absent_store, sqlite, wait_for_service},
    incarnations::wait_for_incarnation,
    instance::UserInstance,
};
use crate::fixture::{STEP_TIMEOUT, start_store};

const MARK: &str = "/users/v1/default/last-id";

const GAP_MIN: i64 = 10_000_000_000;

async fn mark(kv: &Arc<dyn Kv>) -> Option<i64> {
    let found = kv.range(request::get(MARK)).await.ok()?;
    let pair = found.kvs.first()?.view();
    Some(Counter::parse(&pair.value, pair.version)?.last_id())
}

/// Waits until the store knows this id. On a busy machine, a sign-up may have stopped waiting for that.
pub(super) async fn wait_for_mark(kv: &Arc<dyn Kv>, id: i64) {
    let has_id = async || (mark(kv).await == Some(id)).then_some(());
    wait_until("the store has the id", STEP_TIMEOUT, has_id)
        .await
        .unwrap();
}

/// Puts the table `users` back to the moment after this id was given out, as loading a dump does.
async fn restore(url: &str, last_id: i64) {
    let reset = match url.split(':').next().unwrap() {
        "sqlite" => format!("UPDATE sqlite_sequence SET seq = {last_id} WHERE name = 'users'"),
        "postgres" => format!("ALTER TABLE users ALTER id RESTART WITH {}", last_id + 1),
        _ => format!("ALTER TABLE users AUTO_INCREMENT = {}", last_id + 1),
    };
    execute(url, &format!("DELETE FROM users WHERE id > {last_id}")).await;
    execute(url, &reset).await;
}

pub(super) async fn execute(url: &str, statement: &str) {
    let database = Database::open_unchanged(url).await.unwrap();
    database.execute(statement, values![]).await.unwrap();
    database.close().await;
}

pub(super) async fn open(kv: &Arc<dyn Kv>, url: &str) -> UserInstance {
    let instance = UserInstance::open(kv, url).await;
    wait_for_service(&instance).await;
    instance
}

/// Y10. Checks random sign-ups on two instances, restarts, and restores of this empty database. Ids are
/// never repeated, and are skipped only after a restore.
pub(crate) async fn check_restores(url: &str) {
    let (_store, kv) = start_store().await;
    let mut instances = vec![open(&kv, url).await, open(&kv, url).await];
    let mut random = StdRng::seed_from_u64(10);
    let mut ids = BTreeSet::new();
    let mut has_lost_users = false;
    let mut marks_before_the_response = 0;

    for round in 0..24 {
        let last_id = ids.last().copied().unwrap_or(0);
        let count = random.random_range(1..=4);
        let sign_ups = (0..count).map(|_| instances[random.random_range(0..2)].create(""));
        for created in join_all(sign_ups).await {
            let id = created.unwrap().id;
            assert!(id > last_id, "round {round}: {id} after {ids:?}");
            assert!(ids.insert(id), "round {round}: {id} twice");
            assert!(
                has_lost_users || id <= last_id + count,
                "round {round}: {id} after {last_id}"
            );
        }
        let last_id = *ids.last().unwrap();
        marks_before_the_response += u32::from(mark(&kv).await == Some(last_id));
        wait_for_mark(&kv, last_id).await;

        let backup = ids.range(..last_id).choose(&mut random);
        let backup = backup.filter(|_| random.random_bool(0.5));
        has_lost_users = backup.is_some();
        if let Some(backup) = backup {
            restore(url, *backup).await;
        }
        if random.random_bool(0.3) {
            instances.remove(0).service.close().await;
            instances.push(open(&kv, url).await);
        }
    }

    assert!(
        marks_before_the_response > 12,
        "{marks_before_the_response} of 24"
    );

    // The rows that were rolled back have left no users, and have taken no address.
    let last_id = *ids.last().unwrap();
    restore(url, 1).await;
    let user = instances[0].create("a@example.com").await.unwrap();
    assert!(user.id > last_id);
    let listed = instances[1].list().await.unwrap();
    assert_eq!(
        Vec::from_iter(listed.iter().map(|user| user.id)),
        [1, user.id]
    );

    // The store has gone back too, and an operator or a member has asked for a gap.
    wait_for_mark(&kv, user.id).await;
    restore(url, 1).await;
    kv.put(request::put(MARK, "gap")).await.unwrap();
    assert!(open(&kv, url).await.create("").await.unwrap().id > GAP_MIN);
}

/// Y10. Checks that a database on a server, which may be a replica that lags, gets one gap in a store that
/// does not know it. A store that forgets it while an instance runs causes no gap.
pub(crate) async fn check_move_to_another_store(url: &str) {
    let (_first_store, first) = start_store().await;
    open(&first, url).await.service.close().await;
    let instance = open(&first, url).await;
    assert_eq!(instance.create("").await.unwrap().id, 1);
    first
        .delete_range(request::delete_prefix("/"))
        .await
        .unwrap();
    wait_until("the database is claimed again", STEP_TIMEOUT, async || {
        let claims = first.range(request::get_prefix("/databases/")).await.ok()?;
        (claims.count > 0).then_some(())
    })
    .await
    .unwrap();
    assert_eq!(instance.create("").await.unwrap().id, 2);
    instance.service.close().await;

    let (_second_store, second) = start_store().await;
    let id = open(&second, url).await.create("").await.unwrap().id;
    assert!(id > GAP_MIN, "{id}");
    assert_eq!(
        open(&second, url).await.create("").await.unwrap().id,
        id + 1
    );
}

/// Checks that sign-ups work in an empty PostgreSQL database whose sequence an operator changes.
pub(crate) async fn check_changed_sequence(url: &str) {
    let (_store, kv) = start_store().await;
    let instances = [open(&kv, url).await, open(&kv, url).await];

    execute(url, "ALTER TABLE users ALTER id SET CACHE 20").await;
    for instance in instances.iter().cycle().take(6) {
        let id = instance.create("").await.unwrap().id;
        assert!(id <= 6 * 20, "{id}");
    }

    // As after loading the rows from a file.
    execute(url, "ALTER TABLE users ALTER id RESTART WITH 1").await;
    assert!(instances[0].create("a@example.com").await.unwrap().id > 6 * 20);
    let taken = instances[1].create("a@example.com").await.unwrap_err();
    assert_eq!(taken.code(), Code::AlreadyExists);
}

#[tokio::test]
async fn restored_sqlite_table_repeats_no_id() {
    check_restores(&sqlite(&tempdir().unwrap(), "a")).await;
}

/// Y10.
#[tokio::test]
async fn sign_ups_go_on_without_the_store_and_are_recorded_later() {
    let store = Cluster::start(Setup::new(Target::Catena, 1)).await.unwrap();
    let kv: Arc<dyn Kv> = Arc::new(Remote::builder(&[store.endpoints()]).connect().unwrap());
    let directory = tempdir().unwrap();
    let url = sqlite(&directory, "a");
    let instance = open(&kv, &url).await;
    assert_eq!(instance.create("").await.unwrap().id, 1);
    wait_for_mark(&kv, 1).await;
    wait_for_incarnation(&kv).await;

    store.members[0].pause().unwrap();
    // Two full waits for the store would use up this deadline.
    let hasty = instance
        .service
        .local(&Outbound::new(Duration::from_secs(6)));
    let request = CreateUserRequest {
        name: Some("a".to_owned()),
        ..CreateUserRequest::default()
    };
    let created = hasty.create(Request::new(request)).await;
    assert_eq!(created.unwrap().into_inner().id, 2);
    for id in 3..=4 {
        assert_eq!(instance.create("").await.unwrap().id, id);
    }
    restore(&url, 2).await;
    let id = instance.create("").await.unwrap().id;
    assert!(id > 4, "{id}");

    store.members[0].resume().unwrap();
    wait_for_mark(&kv, id).await;
    assert_eq!(instance.create("").await.unwrap().id, id + 1);
}

/// Y10.
#[tokio::test]
async fn mark_that_was_deleted_while_no_instance_ran_leaves_a_gap() {
    let (_store, kv) = start_store().await;
    let directory = tempdir().unwrap();
    let url = sqlite(&directory, "a");
    let instance = open(&kv, &url).await;
    for id in 1..=2 {
        assert_eq!(instance.create("").await.unwrap().id, id);
    }
    wait_until("the marker is granted", STEP_TIMEOUT, async || {
        let lease = LeaseTimeToLiveRequest {
            id: (0x7573_6572 << 32) | i64::from(murmur2(b"default")),
            keys: false,
        };
        (kv.lease_time_to_live(lease).await.ok()?.ttl > 0).then_some(())
    })
    .await
    .unwrap();
    instance.service.close().await;

    kv.delete_range(request::delete(MARK)).await.unwrap();
    restore(&url, 1).await;
    assert!(open(&kv, &url).await.create("").await.unwrap().id > GAP_MIN);
}

/// Y10. The users are from a time without a mark, as in release 0.6.0.
#[tokio::test]
async fn missing_mark_is_written_without_a_sign_up() {
    let directory = tempdir().unwrap();
    let url = sqlite(&directory, "a");
    let without_store = open(&absent_store(), &url).await;
    for id in 1..=3 {
        assert_eq!(without_store.create("").await.unwrap().id, id);
    }
    without_store.service.close().await;

    let (_store, kv) = start_store().await;
    let instance = open(&kv, &url).await;
    wait_for_mark(&kv, 3).await;
    kv.delete_range(request::delete(MARK)).await.unwrap();
    wait_for_mark(&kv, 3).await;
    assert_eq!(instance.create("").await.unwrap().id, 4);
}

/// Y10.
#[tokio::test]
async fn operator_sets_the_mark_and_an_invalid_one_refuses_sign_ups() {
    let (_store, kv) = start_store().await;
    let directory = tempdir().unwrap();
    kv.put(request::put(MARK, "ofset 25000")).await.unwrap();
    let instance = open(&kv, &sqlite(&directory, "a")).await;
    let refusal = instance.create("").await.unwrap_err();
    assert_eq!(refusal.code(), Code::Unavailable);
    assert!(refusal.message().contains(MARK), "{refusal}");

    kv.put(request::put(MARK, "offset 25000")).await.unwrap();
    let id = instance.create("").await.unwrap().id;
    assert!((25_001..2_000_000).contains(&id), "{id}");
}
