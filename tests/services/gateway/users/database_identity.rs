//! An instance of the user service serves only the database that the store remembers for it.

use std::{fs, sync::Arc};

use catena_api::user::{GetUserRequest, users_client::UsersClient};
use catena_app::data::{DatabaseKeys, Progress, Replacement};
use catena_client::{Kv, Remote, request};
use catena_middleware::serve::{ConnectionLimits, serve};
use framework::{free_port, wait_until};
use futures_util::future::join_all;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::{TempDir, tempdir};
use tonic::Code;

use super::instance::{UserInstance, app};
use crate::fixture::{STEP_TIMEOUT, channel, loopback, start_store};

const REFUSAL: &str = "catena ctl database use";

pub(super) fn sqlite(directory: &TempDir, name: &str) -> String {
    format!("sqlite:{}", directory.path().join(name).display())
}

/// A client for a port on which nothing listens.
pub(super) fn absent_store() -> Arc<dyn Kv> {
    let client = Remote::builder(&[format!("http://127.0.0.1:{}", free_port())]).connect();
    Arc::new(client.unwrap())
}

/// Waits until an instance serves, or says that its database differs. Returns whether it serves.
async fn is_accepted(instance: &UserInstance) -> bool {
    let verdict = wait_until("the store's verdict", STEP_TIMEOUT, async || {
        let checks = instance.app.health().subscribe();
        let problem = checks.borrow()["database"].clone();
        problem.map_or(Some(true), |text| text.contains(REFUSAL).then_some(false))
    });
    let is_ready = verdict.await.unwrap();
    assert_eq!(instance.list().await.is_ok(), is_ready);
    is_ready
}

pub(super) async fn wait_for_service(instance: &UserInstance) {
    let serves = async || instance.list().await.ok();
    let served = wait_until("the instance serves", STEP_TIMEOUT, serves);
    served.await.unwrap();
}

/// Does what the command in the error of a refused instance does.
async fn run_printed_command(kv: &Arc<dyn Kv>, refused: &UserInstance) -> Replacement {
    let problem = refused.app.health().subscribe().borrow()["database"]
        .clone()
        .unwrap();
    let (_, arguments) = problem.split_once("catena ctl database use user ").unwrap();
    let keys = DatabaseKeys::new(kv.clone(), "default", "user");
    keys.replace(arguments.split(' ').next().unwrap())
        .await
        .unwrap()
}

/// Copies an SQLite file that is in use. The copy has another location, as a moved file has.
fn copy(directory: &TempDir, from: &str, to: &str) {
    for suffix in ["", "-wal"] {
        let [from, to] = [from, to].map(|name| directory.path().join(format!("{name}{suffix}")));
        if from.exists() {
            fs::copy(from, to).unwrap();
        }
    }
}

/// Checks that instances that start at once on a new database all serve, and that an instance on
/// another database is refused.
pub(crate) async fn check_shared_database(url: &str) {
    let (_store, kv) = start_store().await;
    let instances = join_all((0..3).map(|_| UserInstance::open(&kv, url))).await;
    for instance in &instances {
        assert!(is_accepted(instance).await);
    }
    let directory = tempdir().unwrap();
    let other = UserInstance::open(&kv, &sqlite(&directory, "other")).await;
    assert!(!is_accepted(&other).await);
}

/// Checks that an operator must confirm each switch between the store and this empty database.
pub(crate) async fn check_switch_of_databases(url: &str) {
    let (_store, kv) = start_store().await;
    let first = UserInstance::open(&kv, "store:").await;
    first.create("").await.unwrap();
    first.service.close().await;

    for url in [url, "store:"] {
        let instance = UserInstance::open(&kv, url).await;
        assert!(!is_accepted(&instance).await, "{url}");
        run_printed_command(&kv, &instance).await;
        wait_for_service(&instance).await;
        instance.service.close().await;

        let restarted = UserInstance::open(&kv, url).await;
        assert!(is_accepted(&restarted).await, "{url}");
        restarted.service.close().await;
    }
}

#[tokio::test]
async fn switch_of_databases_needs_a_command() {
    check_switch_of_databases(&sqlite(&tempdir().unwrap(), "a")).await;
}

#[tokio::test]
async fn instances_on_one_database_all_serve() {
    let directory = tempdir().unwrap();
    check_shared_database(&sqlite(&directory, "a")).await;
    check_shared_database("store:").await;
}

#[tokio::test]
async fn one_of_several_databases_is_served_from_the_first_request_on() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let started = ["a", "b", "c"].map(async |name| {
        let instance = UserInstance::open(&kv, &sqlite(&directory, name)).await;
        (instance.create("a@example.com").await, instance)
    });

    let mut accepted = 0;
    let started = join_all(started).await;
    for (created, instance) in &started {
        if is_accepted(instance).await {
            accepted += 1;
            continue;
        }
        assert_eq!(created.as_ref().unwrap_err().code(), Code::Unavailable);
        let routes = instance.service.app();
        let server = serve(loopback().await, routes, ConnectionLimits::GRPC).unwrap();
        let mut client = UsersClient::new(channel(server.address()));
        let status = client.get(GetUserRequest { id: 1 }).await.unwrap_err();
        assert!(status.message().contains("--user-database"), "{status:?}");
    }
    assert_eq!(accepted, 1);
}

#[tokio::test]
async fn a_copy_of_an_sqlite_file_does_not_replace_a_running_original() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let original = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    assert!(is_accepted(&original).await);
    copy(&directory, "a", "b");
    copy(&directory, "a", "c");

    let refused = UserInstance::open(&kv, &sqlite(&directory, "b")).await;
    assert!(!is_accepted(&refused).await);
    refused.service.close().await;

    // The original stops before this copy has seen a renewal of its claim.
    let waiting = UserInstance::open(&kv, &sqlite(&directory, "c")).await;
    wait_until("the copy has seen the claim", STEP_TIMEOUT, async || {
        let problem = waiting.app.health().subscribe().borrow()["database"].clone()?;
        (!problem.contains("waiting for the store")).then_some(())
    })
    .await
    .unwrap();
    original.service.close().await;
    assert!(!is_accepted(&waiting).await);
    assert!(!is_accepted(&UserInstance::open(&kv, &sqlite(&directory, "b")).await).await);

    let elsewhere = UserInstance::open_in(app(&kv, "other"), &sqlite(&directory, "a")).await;
    assert!(is_accepted(&elsewhere).await);
}

#[tokio::test]
async fn a_moved_file_is_served_after_a_stop_and_after_a_crash() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let open = async |name: &str| {
        let instance = UserInstance::open_embedded(&kv, &sqlite(&directory, name)).await;
        assert!(is_accepted(&instance).await, "{name}");
        instance
    };

    let stopped = open("a").await;
    stopped.create("a@example.com").await.unwrap();
    stopped.service.close().await;
    copy(&directory, "a", "b");
    drop(open("b").await);
    copy(&directory, "b", "c");
    assert_eq!(open("c").await.list().await.unwrap().len(), 1);
}

/// The number that the store has for the user service's file.
async fn progress(kv: &Arc<dyn Kv>) -> Option<i64> {
    let found = kv
        .range(request::get("/databases/v1/default/user/progress"))
        .await
        .unwrap();
    Some(Progress::parse(&found.kvs.first()?.value())?.number)
}

async fn wait_for_progress(kv: &Arc<dyn Kv>, earlier: Option<i64>) {
    let has_risen = async || (progress(kv).await > earlier).then_some(());
    wait_until("the number rises", STEP_TIMEOUT, has_risen)
        .await
        .unwrap();
}

/// D6, Y10.
#[tokio::test]
async fn only_the_newest_state_of_a_file_is_served_without_a_command() {
    let (_store, kv) = start_store().await;
    let directory = tempdir().unwrap();
    let mut random = StdRng::seed_from_u64(6);
    let mut ids = Vec::new();

    // Each round continues a copy of an earlier round's file, which may be on an abandoned branch.
    for round in 0..16_u32 {
        let steps_back = random.random_range(1..=3).min(round);
        if round > 0 {
            copy(
                &directory,
                &(round - steps_back).to_string(),
                &round.to_string(),
            );
        }
        let earlier = progress(&kv).await;
        let instance = UserInstance::open(&kv, &sqlite(&directory, &round.to_string())).await;

        let is_newest = steps_back <= 1;
        assert_eq!(is_accepted(&instance).await, is_newest, "round {round}");
        if !is_newest {
            assert!(instance.create("").await.is_err());
            run_printed_command(&kv, &instance).await;
            wait_for_service(&instance).await;
        }
        wait_for_progress(&kv, earlier).await;

        let id = instance.create("").await.unwrap().id;
        assert!(!ids.contains(&id), "round {round}: {id} is in {ids:?}");
        ids.push(id);
        instance.service.close().await;
    }
}

/// D6.
#[tokio::test]
async fn snapshot_of_a_running_instance_is_refused_after_a_later_write() {
    let (_store, kv) = start_store().await;
    let directory = tempdir().unwrap();
    let original = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    wait_for_progress(&kv, None).await;
    let earlier = progress(&kv).await;
    copy(&directory, "a", "snapshot");

    original.create("").await.unwrap();
    wait_for_progress(&kv, earlier).await;
    original.service.close().await;

    copy(&directory, "snapshot", "a");
    let returned = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    assert!(!is_accepted(&returned).await);
    let refusal = returned.create("").await.unwrap_err();
    assert!(
        refusal.message().contains("lacks its latest changes"),
        "{refusal}"
    );
    returned.service.close().await;

    let restarted = UserInstance::open(&absent_store(), &sqlite(&directory, "a")).await;
    assert!(restarted.create("").await.is_err());
}

/// D6.
#[tokio::test]
async fn old_file_is_refused_by_a_store_with_lower_revisions() {
    let (_first_store, first) = start_store().await;
    let (_second_store, second) = start_store().await;
    let directory = tempdir().unwrap();
    let serve = async |kv: &Arc<dyn Kv>| {
        let earlier = progress(kv).await;
        let instance = UserInstance::open(kv, &sqlite(&directory, "a")).await;
        wait_for_progress(kv, earlier).await;
        instance.service.close().await;
    };

    for _ in 0..100 {
        first.put(request::put("/filler", "")).await.unwrap();
    }
    serve(&first).await;
    copy(&directory, "a", "snapshot");
    serve(&second).await;

    let returned = UserInstance::open(&second, &sqlite(&directory, "snapshot")).await;
    assert!(!is_accepted(&returned).await);
}

#[tokio::test]
async fn another_database_is_served_only_after_the_printed_command() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let right = UserInstance::open(&kv, "store:").await;
    assert!(is_accepted(&right).await);
    let wrong = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    assert!(!is_accepted(&wrong).await);
    assert_eq!(run_printed_command(&kv, &wrong).await, Replacement::InUse);
    right.service.close().await;
    assert!(!is_accepted(&UserInstance::open(&kv, &sqlite(&directory, "b")).await).await);
    assert!(!is_accepted(&wrong).await);

    let previous = Some("store".to_owned());
    let replaced = run_printed_command(&kv, &wrong).await;
    assert_eq!(replaced, Replacement::Done { previous });
    wait_for_service(&wrong).await;
    wrong.service.close().await;
    assert!(!is_accepted(&UserInstance::open(&kv, "store:").await).await);
}

#[tokio::test]
async fn a_database_in_memory_is_not_remembered() {
    let (_store, kv) = start_store().await;
    let first = UserInstance::open(&kv, "sqlite::memory:").await;
    assert!(is_accepted(&first).await);
    first.service.close().await;
    wait_for_service(&UserInstance::open(&kv, "sqlite::memory:").await).await;
}

/// Instances of earlier releases write only claims, and refuse to serve beside other keys.
#[tokio::test]
async fn an_instance_of_an_earlier_release_keeps_its_database() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let own = "/databases/v1/default/user/store/";
    let lease = kv.lease_grant(request::grant(600)).await.unwrap().id;
    let mut claim = request::put(format!("{own}{lease:x}"), "");
    claim.lease = lease;
    kv.put(claim).await.unwrap();

    let wrong = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    assert!(!is_accepted(&wrong).await);
    wrong.service.close().await;
    kv.lease_revoke(lease).await.unwrap();
    assert!(!is_accepted(&UserInstance::open(&kv, &sqlite(&directory, "a")).await).await);
    assert!(is_accepted(&UserInstance::open(&kv, "store:").await).await);

    let keys = kv.range(request::get_prefix("/databases/")).await.unwrap();
    assert!(
        keys.kvs
            .iter()
            .all(|it| it.view().key.starts_with(own.as_bytes()))
    );
}

#[tokio::test]
async fn a_claim_that_the_store_has_lost_is_written_again() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let instance = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    let claim = async || {
        let claims = kv.range(request::get_prefix("/databases/")).await.unwrap();
        claims
            .kvs
            .iter()
            .map(|claim| claim.view().lease)
            .find(|lease| *lease != 0)
    };

    let lease = wait_until("the claim", STEP_TIMEOUT, &claim).await.unwrap();
    kv.lease_revoke(lease).await.unwrap();
    instance.list().await.unwrap();
    wait_until("a new claim", STEP_TIMEOUT, &claim)
        .await
        .unwrap();
}

#[tokio::test]
async fn the_last_verdict_applies_while_the_store_is_down() {
    let ((mut store, failing), directory) = (start_store().await, tempdir().unwrap());
    let confirmed = UserInstance::open(&failing, &sqlite(&directory, "confirmed")).await;
    assert!(is_accepted(&confirmed).await);
    let refused = UserInstance::open(&failing, &sqlite(&directory, "refused")).await;
    assert!(!is_accepted(&refused).await);
    store.members[0].stop().unwrap();
    confirmed.list().await.unwrap();

    let absent = absent_store();
    for (kv, name, is_served) in [
        (&failing, "confirmed", true),
        (&failing, "refused", false),
        (&failing, "new", false),
        (&absent, "confirmed", true),
        (&absent, "refused", false),
        (&absent, "new", true),
    ] {
        let instance = UserInstance::open(kv, &sqlite(&directory, name)).await;
        match is_served {
            true => wait_for_service(&instance).await,
            false => assert!(instance.list().await.is_err(), "{name}"),
        }
    }
}
