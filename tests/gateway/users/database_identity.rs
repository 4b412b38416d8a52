//! An instance of the user service does not serve while other instances use another database.

use std::{sync::Arc, time::Duration};

use catena_api::user::{GetUserRequest, users_client::UsersClient};
use catena_client::{Kv, Remote, request};
use catena_middleware::serve::{ConnectionLimits, serve};
use framework::{free_port, wait_until};
use futures_util::future::join_all;
use sqlx::{Connection, SqliteConnection};
use tempfile::{TempDir, tempdir};
use tonic::Code;

use crate::fixture::{
    deployment::STEP_TIMEOUT,
    testbed::{channel, loopback},
    user_instance::{UserInstance, app, start_store},
};

const REFUSAL: &str = "use another database";

fn sqlite(directory: &TempDir, name: &str) -> String {
    format!("sqlite:{}", directory.path().join(name).display())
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

async fn wait_for_service(instance: &UserInstance) {
    let serves = async || instance.list().await.ok();
    let served = wait_until("the instance serves", STEP_TIMEOUT, serves);
    served.await.unwrap();
}

/// Advances the clock of the instances. After each step, they get time for their calls of the store.
async fn skip_seconds(kv: &Arc<dyn Kv>, seconds: u32) {
    for _ in 0..2 * seconds {
        tokio::time::pause();
        tokio::time::advance(Duration::from_millis(500)).await;
        tokio::time::resume();
        for _ in 0..3 {
            kv.put(request::put("step", "")).await.unwrap();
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
async fn a_copy_of_an_sqlite_file_is_another_database() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let original = sqlite(&directory, "a");
    UserInstance::open(&kv, &original)
        .await
        .service
        .close()
        .await;
    std::fs::copy(directory.path().join("a"), directory.path().join("b")).unwrap();
    let first = UserInstance::open(&kv, &original).await;
    assert!(is_accepted(&first).await);
    assert!(!is_accepted(&UserInstance::open(&kv, &sqlite(&directory, "b")).await).await);
    let elsewhere = UserInstance::open_in(app(&kv, "other"), &sqlite(&directory, "b")).await;
    assert!(is_accepted(&elsewhere).await);
}

#[tokio::test]
async fn the_database_can_change_when_all_instances_have_ended() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let stopped = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    assert!(is_accepted(&stopped).await);
    stopped.service.close().await;
    let killed = UserInstance::open(&kv, &sqlite(&directory, "b")).await;
    wait_for_service(&killed).await;
    drop(killed);
    wait_for_service(&UserInstance::open(&kv, "store:").await).await;
}

#[tokio::test]
async fn a_refused_instance_does_not_take_over_when_the_others_restart() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let right = UserInstance::open(&kv, "store:").await;
    assert!(is_accepted(&right).await);
    let wrong = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    assert!(!is_accepted(&wrong).await);
    // The refusal is final after 30 seconds.
    skip_seconds(&kv, 35).await;
    right.service.close().await;
    skip_seconds(&kv, 2).await;
    assert!(!is_accepted(&wrong).await);
    assert!(is_accepted(&UserInstance::open(&kv, "store:").await).await);
}

#[tokio::test]
async fn a_claim_that_the_store_has_lost_is_written_again() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let instance = UserInstance::open(&kv, &sqlite(&directory, "a")).await;
    let claim = async || {
        let claims = kv.range(request::get_prefix("/databases/")).await.unwrap();
        claims.kvs.first().map(|claim| claim.view().lease)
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

    // Nothing listens on this port.
    let absent = Remote::builder(&[format!("http://127.0.0.1:{}", free_port())]).connect();
    let absent: Arc<dyn Kv> = Arc::new(absent.unwrap());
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

/// An earlier release refuses to start on a database with a migration that it does not know.
#[tokio::test]
async fn the_identity_adds_no_migration() {
    let ((_store, kv), directory) = (start_store().await, tempdir().unwrap());
    let url = sqlite(&directory, "a");
    assert!(is_accepted(&UserInstance::open(&kv, &url).await).await);
    let mut connection = SqliteConnection::connect(&url).await.unwrap();
    let recorded = sqlx::query("SELECT name FROM sqlite_master WHERE name = '_sqlx_migrations'");
    assert!(
        recorded
            .fetch_all(&mut connection)
            .await
            .unwrap()
            .is_empty()
    );
    let versions = sqlx::query_scalar::<_, i64>("SELECT version FROM catena_migrations");
    assert_eq!(versions.fetch_all(&mut connection).await.unwrap(), [1]);
}
