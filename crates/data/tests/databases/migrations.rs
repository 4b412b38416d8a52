//! Migrations.

use anyhow::Result;
use catena_data::{Database, Tables, values};
use framework::{case, programs::DatabaseKind};
use futures_util::future::try_join_all;

use crate::{
    Backend, Case,
    backend::{CREATE_ITEMS, ITEMS, check_refused, connect, integers},
};

pub(crate) const CASES: &[Case] = &[
    case!(only_migrations_may_take_longer_than_five_seconds),
    case!(processes_that_start_together_run_each_migration_once),
    case!(a_changed_migration_is_refused_and_an_older_program_is_not),
    case!(a_failed_migration_is_named_and_can_be_corrected),
];

const INSERT: &str = "INSERT INTO items VALUES (1, 0)";
const INCREASE: &str = "UPDATE items SET amount = amount + 1";
const AMOUNTS: &str = "SELECT amount FROM items";

async fn only_migrations_may_take_longer_than_five_seconds(backend: &Backend) -> Result<()> {
    let url = backend.url().await?;
    let database = connect(&url, &Tables::new("test", &[CREATE_ITEMS, INSERT])).await?;
    let mut blocker = database.begin().await?;
    blocker.execute(INCREASE, values![]).await?;

    // All three wait for the blocker's locks: a change of rows, one of the schema, and a statement.
    let rows = Tables::new("test", &[CREATE_ITEMS, INSERT, INCREASE]);
    let schema = Tables::new("other", &["ALTER TABLE items ADD COLUMN extra BIGINT"]);
    let other = connect(&url, &ITEMS).await?;
    let outlast_the_limit = async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        let late = other.execute(INCREASE, values![]).await.err();
        let reason = late.as_ref().map(|error| error.reason());
        assert!(
            matches!(reason, Some("DB_BUSY" | "DEADLINE_EXCEEDED")),
            "{late:?}"
        );
        // The server may not have ended the statement yet.
        other.close().await;
        Ok(blocker.commit().await?)
    };

    tokio::try_join!(
        connect(&url, &rows),
        connect(&url, &schema),
        outlast_the_limit
    )?;

    let migrated = "SELECT amount FROM items WHERE extra IS NULL";
    assert!(integers(&database, migrated).await?[0] >= 2);
    Ok(())
}

async fn processes_that_start_together_run_each_migration_once(backend: &Backend) -> Result<()> {
    const TABLES: Tables = Tables::new(
        "test",
        &[
            "CREATE TABLE drafts (id {id}, amount BIGINT)",
            "ALTER TABLE drafts RENAME TO items",
            INSERT,
            INCREASE,
            "CREATE INDEX items_by_amount ON items (amount)",
        ],
    );

    let url = backend.url().await?;
    let databases = try_join_all((0..4).map(|_| connect(&url, &TABLES))).await?;
    assert_eq!(integers(&databases[0], AMOUNTS).await?, [1]);
    assert!(
        integers(&databases[0], "SELECT id FROM drafts")
            .await
            .is_err()
    );
    Ok(())
}

async fn a_changed_migration_is_refused_and_an_older_program_is_not(
    backend: &Backend,
) -> Result<()> {
    let url = backend.url().await?;
    connect(&url, &Tables::new("test", &[CREATE_ITEMS, INSERT])).await?;

    let changed = Tables::new("test", &[CREATE_ITEMS, INCREASE]);
    check_refused(
        Database::connect(&url, &changed).await,
        "migration 2 of test has changed",
    )?;

    let formatted = Tables::new(
        "test",
        &[CREATE_ITEMS, "INSERT INTO items\r\n  VALUES (1,0)"],
    );
    connect(&url, &formatted).await?;

    let older = connect(&url, &ITEMS).await?;
    assert_eq!(integers(&older, AMOUNTS).await?, [0]);
    Ok(())
}

async fn a_failed_migration_is_named_and_can_be_corrected(backend: &Backend) -> Result<()> {
    let url = backend.url().await?;
    for wrong in [
        Tables::new(
            "test",
            &[CREATE_ITEMS, INSERT, "UPDATE missing SET amount = 1"],
        ),
        Tables::new(
            "test",
            &[
                CREATE_ITEMS,
                INSERT,
                "/* a */ ALTER TABLE missing ADD b BIGINT",
            ],
        ),
    ] {
        check_refused(
            Database::connect(&url, &wrong).await,
            "migration 3 of test fails",
        )?;
    }

    let corrected = Tables::new("test", &[CREATE_ITEMS, INSERT, INCREASE]);
    let database = connect(&url, &corrected).await?;
    assert_eq!(integers(&database, AMOUNTS).await?, [1]);
    if let Some(DatabaseKind::MySql | DatabaseKind::MariaDb) = backend.kind {
        let limit = "SELECT CAST(@@innodb_lock_wait_timeout AS SIGNED)";
        let limits = try_join_all((0..4).map(|_| integers(&database, limit))).await?;
        assert_eq!(limits, [[4]; 4], "the limit of migrations has remained");
    }
    Ok(())
}
