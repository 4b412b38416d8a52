//! A database belongs to one namespace, and an instance stays with its database.

use std::time::Duration;

use anyhow::{Context, Result};
use catena_client::{Kv, request};
use catena_data::{Database, DatabaseKeys, IdentityGuard, Lease, is_transient, values};
use catena_util::task::spawn;
use framework::{Cluster, Setup, Target, case, wait_until};
use tokio_util::sync::CancellationToken;

use crate::{
    Backend, Case, TIMEOUT,
    backend::{ITEMS, connect, retry},
};

pub(crate) const CASES: &[Case] = &[
    case!(a_database_has_one_owner),
    case!(deleted_identity_is_written_again),
    case!(a_database_in_use_is_refused_with_another_store),
    case!(a_copy_on_a_server_does_not_serve_beside_its_original),
];

async fn a_database_has_one_owner(backend: &Backend) -> Result<()> {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
    let kv = store.members[0].embedded().context("it is embedded")?;
    let url = backend.url().await?;
    let start = async |namespace: &str| {
        let database = Database::connect(&url, &ITEMS).await?;
        let keys = DatabaseKeys::new(kv.clone(), namespace, "test");
        let guard = IdentityGuard::start(&database, keys, false, "--database").await?;
        anyhow::Ok((database, guard))
    };
    let (database, production) = start("default").await?;
    let (_, staging) = start("staging").await?;
    wait_until("only the first namespace serves", TIMEOUT, async || {
        production.admission().check().ok()?;
        let problem = staging.admission().check().err()?;
        problem.contains("in the namespace default").then_some(())
    })
    .await?;

    // The server restarts with another database, which another instance has migrated.
    let other = connect(&url, &ITEMS).await?;
    let tokens = other.query("SELECT token FROM catena_identity", values![]);
    let (token, set) = (
        tokens.await?[0].text(0)?,
        "UPDATE catena_identity SET token = ?",
    );
    other.execute(set, values!["other"]).await?;
    // Each failure closes one of at most ten connections.
    for _ in 0..10 {
        let failed = database.query("SELECT id FROM missing", values![]).await;
        if failed.is_err_and(|error| is_transient(&error)) {
            break;
        }
    }
    assert!(
        database
            .ping()
            .await
            .is_err_and(|error| is_transient(&error))
    );
    other.execute(set, values![token]).await?;
    retry(async || database.ping().await).await
}

async fn a_copy_on_a_server_does_not_serve_beside_its_original(backend: &Backend) -> Result<()> {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
    let kv = store.members[0].embedded().context("it is embedded")?;
    let start = async |url: &str| {
        let keys = DatabaseKeys::new(kv.clone(), "default", "test");
        let database = connect(url, &ITEMS).await?;
        anyhow::Ok(IdentityGuard::start(&database, keys, false, "--database").await?)
    };
    let until_serving = async |guard: &IdentityGuard| {
        let check = async || guard.admission().check().ok();
        wait_until("the instance serves", TIMEOUT, check).await
    };
    let (url, copy_url) = (backend.url().await?, backend.url().await?);
    let first = start(&url).await?;
    until_serving(&first).await?;
    let (original, copy) = (
        connect(&url, &ITEMS).await?,
        connect(&copy_url, &ITEMS).await?,
    );
    let tokens = original.query("SELECT token FROM catena_identity", values![]);
    let token = tokens.await?[0].text(0)?;
    let create =
        "CREATE TABLE catena_identity (id INTEGER, token VARCHAR(32), verdict VARCHAR(16))";
    copy.execute(create, values![]).await?;
    let insert = "INSERT INTO catena_identity VALUES (1, ?, 'confirmed')";
    copy.execute(insert, values![token]).await?;

    let renamed = start(&url.replace("127.0.0.1", "localhost")).await?;
    let second = start(&copy_url).await?;
    until_serving(&renamed).await?;
    let refusal = async || {
        let problem = second.admission().check().expect_err("the copy serves");
        problem.contains("so it is a copy").then_some(())
    };
    wait_until("the copy is refused", TIMEOUT, refusal).await?;

    // It does not take over by itself in a rolling restart, but after all instances have stopped.
    first.release().await;
    renamed.release().await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(second.admission().check().is_err());
    let moved = start(&copy_url).await?;
    until_serving(&moved).await?;
    Ok(())
}

async fn a_database_in_use_is_refused_with_another_store(backend: &Backend) -> Result<()> {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
    let kv = store.members[0].embedded().context("it is embedded")?;
    let database = backend.open(&ITEMS).await?;
    let start = async || {
        let keys = DatabaseKeys::new(kv.clone(), "default", "test");
        IdentityGuard::start(&database, keys, false, "--database").await
    };
    // The relay of the other environment.
    let stop = CancellationToken::new();
    let (mut lease, relay) = Lease::new(database.clone(), Duration::from_secs(10), stop.clone());
    let relay = spawn(relay);
    lease.held().await;
    let guard = start().await?;
    let refusal = async || {
        let problem = guard.admission().check().expect_err("it serves");
        problem.contains("with another store").then_some(())
    };
    wait_until("the database is refused", TIMEOUT, refusal).await?;

    stop.cancel();
    relay.await?;
    let restarted = start().await?;
    let check = async || restarted.admission().check().ok();
    wait_until("the restarted instance serves", TIMEOUT, check).await
}

async fn deleted_identity_is_written_again(backend: &Backend) -> Result<()> {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
    let kv: std::sync::Arc<dyn Kv> = store.members[0].embedded().context("it is embedded")?;
    let database = Database::connect(&backend.url().await?, &ITEMS).await?;
    let keys = DatabaseKeys::new(kv.clone(), "default", "test");
    let guard = IdentityGuard::start(&database, keys, false, "--database").await?;

    for _ in 0..2 {
        wait_until("the claim is in the store", TIMEOUT, async || {
            let found = kv.range(request::get_prefix("/databases/")).await.ok()?;
            (found.count > 0).then_some(())
        })
        .await?;
        kv.delete_range(request::delete_prefix("/")).await?;
    }
    guard.admission().admit().await?;
    Ok(())
}
