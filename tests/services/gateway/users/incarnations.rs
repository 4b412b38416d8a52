//! A restored SQL database repeats no id, even if the store has never learned of that id.

use std::{collections::BTreeSet, fs, process::Command, sync::Arc, time::Duration};

use catena_app::data::{Database, values};
use catena_client::{Kv, Remote, request};
use framework::{Cluster, Setup, Target, http_request, programs::DatabaseServer, wait_until};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tempfile::tempdir;
use tokio::time::sleep;

use super::{
    database_identity::sqlite,
    high_water_mark::{execute, open, wait_for_mark},
    instance::UserInstance,
};
use crate::fixture::{STEP_TIMEOUT, start_store};

const INCARNATIONS: &str = "/users/v1/default/last-id/incarnations";

const SKIPPED_IDS: i64 = 1_000_000;

/// A store that keeps its address when it restarts.
async fn start_remote_store() -> (Cluster, Arc<dyn Kv>) {
    let store = Cluster::start(Setup::new(Target::Catena, 1)).await.unwrap();
    let kv = Remote::builder(&[store.endpoints()]).connect().unwrap();
    (store, Arc::new(kv))
}

/// Waits until the store lists an incarnation.
pub(super) async fn wait_for_incarnation(kv: &Arc<dyn Kv>) {
    let is_listed = async || {
        let found = kv.range(request::get(INCARNATIONS)).await.ok()?;
        (!found.kvs.first()?.value().is_empty()).then_some(())
    };
    wait_until("an incarnation is listed", STEP_TIMEOUT, is_listed)
        .await
        .unwrap();
}

/// Stops the last instance, and returns how many ids a restart of its database will skip. That is none,
/// unless a busy machine has kept the instance from telling the store in time.
pub(super) async fn stop(kv: &Arc<dyn Kv>, instance: UserInstance) -> i64 {
    instance.service.close().await;
    // This write follows any that the instance has stopped waiting for.
    kv.put(request::put("barrier", "")).await.unwrap();
    let found = kv.range(request::get(INCARNATIONS)).await.unwrap();
    let is_listed = found.kvs.iter().any(|pair| !pair.value().is_empty());
    if is_listed { SKIPPED_IDS } else { 0 }
}

/// Signs up as soon as the store and the database answer again.
async fn wait_for_new_user(instance: &UserInstance) -> i64 {
    let created = async || instance.create("").await.ok();
    let created = wait_until("a user is created", STEP_TIMEOUT, created);
    created.await.unwrap().id
}

/// Does what loading a dump does: creates the table again, with one user and the sequence behind it.
async fn load_dump(url: &str, last_id: i64) {
    let (create, overriding) = match url.split(':').next().unwrap() {
        "sqlite" => (
            include_str!("../../../../crates/services/migrations/user/sqlite/1_users.sql"),
            "",
        ),
        "postgres" => (
            include_str!("../../../../crates/services/migrations/user/postgres/1_users.sql"),
            "OVERRIDING SYSTEM VALUE",
        ),
        _ => {
            // MySQL has a table's creation time in whole seconds.
            sleep(Duration::from_millis(1100)).await;
            let create =
                include_str!("../../../../crates/services/migrations/user/mysql/1_users.sql");
            (create, "")
        }
    };
    let insert = format!(
        "INSERT INTO users (id, name, email, email_key) {overriding} VALUES ({last_id}, 'a', '', 'a')"
    );

    let database = Database::open_unchanged(url).await.unwrap();
    for statement in [
        "DROP TABLE users",
        create.trim().trim_end_matches(';'),
        &insert,
    ] {
        database.execute(statement, values![]).await.unwrap();
    }
    if url.starts_with("postgres") {
        let set = format!("SELECT setval('users_id_seq', {last_id})");
        database.query(&set, values![]).await.unwrap();
    }
    database.close().await;
}

/// Checks outages of the store, in which users sign up and are lost again by a restore of this empty
/// database. The dump has all ids that the store knows, and the instances may stop before the store returns.
pub(crate) async fn check_dumps_during_outages(url: &str) {
    let (mut store, kv) = start_remote_store().await;
    let mut random = StdRng::seed_from_u64(10);
    let mut ids = BTreeSet::new();
    let mut add = |id: i64| assert!(ids.insert(id), "{id} is in {ids:?}");
    let mut instances = vec![open(&kv, url).await, open(&kv, url).await];

    for do_instances_survive in [true, false] {
        let mut dumps = Vec::new();
        for instance in &instances {
            let id = wait_for_new_user(instance).await;
            add(id);
            dumps = vec![id];
        }
        wait_for_mark(&kv, dumps[0]).await;
        wait_for_incarnation(&kv).await;

        store.members[0].kill().unwrap();
        for _ in 0..random.random_range(1..4) {
            let id = instances[0].create("").await.unwrap().id;
            add(id);
            dumps.push(id);
        }
        dumps.pop();
        if !do_instances_survive {
            instances.clear();
        }
        load_dump(url, *dumps.choose(&mut random).unwrap()).await;

        if let Some(unaware) = instances.get(1) {
            let refusal = unaware.create("").await.unwrap_err();
            assert!(refusal.message().contains("may be an old one"), "{refusal}");
        }
        store.start_all().await.unwrap();
        if instances.is_empty() {
            instances.push(open(&kv, url).await);
        }
        for instance in instances.iter().rev() {
            add(wait_for_new_user(instance).await);
        }
    }
}

/// Checks that a restart of the server, which may have put old files in place, skips ids once. It skips
/// none if the store has all ids for certain.
pub(crate) async fn check_restarts(server: &mut DatabaseServer) {
    let (_store, kv) = start_store().await;
    let url = server.create_database().unwrap();
    let [first, second] = [open(&kv, &url).await, open(&kv, &url).await];
    assert_eq!(first.create("").await.unwrap().id, 1);
    wait_for_incarnation(&kv).await;

    // The second instance could still give out ids that the store does not get.
    first.service.close().await;
    drop(second);
    server.restart().await.unwrap();
    let instance = open(&kv, &url).await;
    let id = instance.create("").await.unwrap().id;
    assert!((SKIPPED_IDS..2 * SKIPPED_IDS).contains(&id), "{id}");

    wait_until("the claim of the crash expires", STEP_TIMEOUT, async || {
        let keys = kv.range(request::get_prefix("/databases/")).await.ok()?;
        let claims = keys.kvs.iter().filter(|pair| pair.view().lease != 0);
        (claims.count() == 1).then_some(())
    })
    .await
    .unwrap();
    let skipped = stop(&kv, instance).await;
    server.restart().await.unwrap();
    assert_eq!(
        open(&kv, &url).await.create("").await.unwrap().id,
        id + skipped + 1
    );
}

/// Checks that the store lists one incarnation, unless MySQL is set up as one of several primaries.
pub(crate) async fn check_several_primaries(server: &DatabaseServer) {
    for (increment, listed) in [(1, 1), (2, 2)] {
        let set = format!("SET GLOBAL auto_increment_increment = {increment}");
        server.execute(&set).unwrap();
        let (_store, kv) = start_store().await;
        let url = server.create_database().unwrap();
        let instance = open(&kv, &url).await;
        wait_for_incarnation(&kv).await;

        load_dump(&url, 1).await;
        assert!(instance.create("").await.unwrap().id > SKIPPED_IDS);
        let found = kv.range(request::get(INCARNATIONS)).await.unwrap();
        let list = found.kvs[0].value();
        assert_eq!(list.split(|byte| *byte == b' ').count(), listed, "{list:?}");
    }
}

/// Checks that a restart of PostgreSQL does not stop the sign-ups of a role that has only the privileges
/// that release 0.6.0 has needed.
pub(crate) async fn check_role_that_cannot_skip_ids(server: &mut DatabaseServer) {
    let (_store, kv) = start_store().await;
    let url = server.create_database().unwrap();
    let instance = open(&kv, &url).await;
    execute(
        &url,
        "REVOKE ALL ON SEQUENCE users_id_seq FROM CURRENT_USER",
    )
    .await;
    assert_eq!(instance.create("").await.unwrap().id, 1);
    wait_for_incarnation(&kv).await;

    server.restart().await.unwrap();
    let id = wait_for_new_user(&instance).await;
    assert!((2..SKIPPED_IDS).contains(&id), "{id}");
}

/// Y10.
#[tokio::test]
async fn restore_of_sqlite_repeats_no_unrecorded_id() {
    check_dumps_during_outages(&sqlite(&tempdir().unwrap(), "a")).await;
}

/// Y10. The file keeps its inode, and has all changes that the store knows of.
#[tokio::test]
async fn file_that_is_copied_back_repeats_no_unrecorded_id() {
    let (mut store, kv) = start_remote_store().await;
    let directory = tempdir().unwrap();
    let (file, backup) = (directory.path().join("a"), directory.path().join("backup"));
    let url = sqlite(&directory, "a");
    let instance = open(&kv, &url).await;
    assert_eq!(instance.create("").await.unwrap().id, 1);
    wait_for_mark(&kv, 1).await;
    wait_for_incarnation(&kv).await;

    // Another process copies the file, because closing it here would release SQLite's locks.
    store.members[0].kill().unwrap();
    execute(&url, "PRAGMA wal_checkpoint(TRUNCATE)").await;
    let copied = Command::new("cp").args([&file, &backup]).status();
    assert!(copied.unwrap().success());
    assert_eq!(instance.create("").await.unwrap().id, 2);
    instance.service.close().await;
    fs::copy(backup, file).unwrap();

    store.start_all().await.unwrap();
    let id = wait_for_new_user(&open(&kv, &url).await).await;
    assert!(id > 2, "{id}");
}

/// Other services can create their tables in the same file at any time.
#[tokio::test]
async fn new_tables_and_restarts_of_the_service_skip_no_ids() {
    let (_store, kv) = start_store().await;
    let directory = tempdir().unwrap();
    let url = sqlite(&directory, "a");

    let mut next_id = 1;
    let mut orderly_stops = 0;
    for round in 0..4 {
        let instance = open(&kv, &url).await;
        assert_eq!(instance.create("").await.unwrap().id, next_id);
        wait_for_incarnation(&kv).await;
        execute(&url, &format!("CREATE TABLE t{round} (a UNIQUE, b)")).await;
        execute(&url, &format!("CREATE INDEX i{round} ON t{round} (b)")).await;
        assert_eq!(instance.create("").await.unwrap().id, next_id + 1);

        let skipped = stop(&kv, instance).await;
        orderly_stops += u32::from(skipped == 0);
        next_id += 2 + skipped;
    }
    assert!(orderly_stops > 0);
}

/// Y10. The list is empty after an orderly stop, and a full store cannot take the new incarnation.
#[tokio::test]
async fn instance_that_cannot_list_its_incarnation_creates_no_users() {
    let (store, kv) = start_remote_store().await;
    let directory = tempdir().unwrap();
    let url = sqlite(&directory, "a");
    let instance = open(&kv, &url).await;
    assert_eq!(instance.create("").await.unwrap().id, 1);
    wait_for_mark(&kv, 1).await;
    instance.service.close().await;

    let alarm = r#"{"action":"ACTIVATE","memberID":"7","alarm":"NOSPACE"}"#;
    let address = store.endpoints().replace("http://", "");
    let raised = http_request(&address, "POST", "/v3/maintenance/alarm", alarm).await;
    assert_eq!(raised.unwrap().status, 200);

    let refusal = open(&kv, &url).await.create("").await.unwrap_err();
    assert!(refusal.message().contains("catena status"), "{refusal}");
}
