//! A database belongs to one namespace, and an instance stays with its database.

use anyhow::{Context, Result};
use catena_data::{Database, DatabaseKeys, IdentityGuard, is_transient, values};
use framework::{Cluster, Setup, Target, case, wait_until};

use crate::{
    Backend, Case, TIMEOUT,
    backend::{ITEMS, connect, retry},
};

pub(crate) const CASES: &[Case] = &[case!(a_database_has_one_owner)];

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
