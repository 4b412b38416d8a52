//! [`Tables`]: the schema of a service, and its migration.

use std::time::Duration;

use catena_middleware::error::{Error, Result};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{Dialect, Transaction, mysql_time_limit, statement::Mode};
use crate::{
    DB_BUSY, Database, OpenError, error::is_already_defined, murmur2, pools::STATEMENT_LIMIT,
    values,
};

/// The time limit of one migration, which may have to index a large table.
const MIGRATION_LIMIT: Duration = Duration::from_secs(3600);

/// Attempts for one migration. Processes that start together can fail each other's attempts.
const ATTEMPTS_MAX: u32 = 5;

const CREATE_HISTORY: &str = "CREATE TABLE IF NOT EXISTS catena_migrations (
    owner {key} NOT NULL, version BIGINT NOT NULL, checksum BIGINT NOT NULL, PRIMARY KEY (owner, version))";

/// The tables of this crate. `owner` is the service, because services may share a database.
const OWN: Tables = Tables::new(
    "catena-data",
    &[
        "CREATE TABLE catena_outbox (id {serial}, owner {key} NOT NULL, created_ms BIGINT NOT NULL, message {bytes} NOT NULL)",
        "CREATE TABLE catena_barrier (owner {key} NOT NULL, name {key} NOT NULL, created_ms BIGINT NOT NULL, PRIMARY KEY (owner, name))",
        "CREATE INDEX catena_barrier_by_time ON catena_barrier (owner, created_ms)",
        "CREATE TABLE catena_leases (name {key} NOT NULL PRIMARY KEY, holder BIGINT NOT NULL, expires_ms BIGINT NOT NULL)",
        "CREATE TABLE catena_shard (owner {key} NOT NULL PRIMARY KEY, shard BIGINT NOT NULL, buckets {text} NOT NULL, moving_to BIGINT NOT NULL)",
        "CREATE TABLE catena_namespaces (owner {key} NOT NULL PRIMARY KEY, namespace {key} NOT NULL)",
    ],
);

/// The schema of a service.
#[derive(Clone, Copy, Debug)]
pub struct Tables {
    pub(crate) owner: &'static str,
    /// For each [`Dialect`].
    migrations: [&'static [&'static str]; 3],
    pub(crate) sharded: &'static [ShardedTable],
}

/// A table whose rows move with their buckets. It has the integer columns `id`, which is its primary
/// key, and `bucket`, and should have an index on `(bucket, id)`.
#[derive(Clone, Copy, Debug)]
pub struct ShardedTable {
    /// The name of the table.
    pub name: &'static str,
    /// All columns apart from `id` and `bucket`.
    pub columns: &'static [(&'static str, ColumnType)],
}

/// The type of a column, as in [`Value`](crate::Value).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ColumnType {
    /// `BIGINT`.
    Integer,
    /// `DOUBLE PRECISION`.
    Real,
    /// `{key}` or `{text}`.
    Text,
    /// `{bytes}`.
    Bytes,
}

impl Tables {
    /// `owner` is the name of the service. Each migration is one statement. A database runs each of
    /// them once, in order, so a new version of the service only adds migrations at the end. An
    /// older version accepts a database with migrations that it does not know.
    pub const fn new(owner: &'static str, migrations: &'static [&'static str]) -> Self {
        Self::per_dialect(owner, [migrations; 3])
    }

    /// Like [`new`](Self::new), with separate migrations for SQLite, MySQL and PostgreSQL.
    #[doc(hidden)]
    pub const fn per_dialect(
        owner: &'static str,
        migrations: [&'static [&'static str]; 3],
    ) -> Self {
        Self {
            owner,
            migrations,
            sharded: &[],
        }
    }

    /// Declares the tables that are spread over [`Shards`](crate::Shards).
    #[must_use]
    pub const fn sharded(mut self, tables: &'static [ShardedTable]) -> Self {
        self.sharded = tables;
        self
    }

    /// The name of the service.
    pub const fn owner(&self) -> &'static str {
        self.owner
    }
}

impl Database {
    /// Opens the database at a URL, and migrates it. An SQLite file is created if it is missing.
    pub async fn connect(url: &str, tables: &Tables) -> Result<Self, OpenError> {
        let database = Box::pin(Self::open_for(url, tables.owner)).await?;
        database.migrate_all(tables).await?;
        Ok(database)
    }

    /// Migrates the tables of this crate, and those of the service.
    pub(crate) async fn migrate_all(&self, tables: &Tables) -> Result<(), OpenError> {
        self.migrate(&OWN).await?;
        self.migrate(tables).await
    }

    /// Adds the tables of a library to the database.
    #[doc(hidden)]
    pub async fn migrate(&self, tables: &Tables) -> Result<(), OpenError> {
        let (database, end) = (self.patient(), Instant::now() + MIGRATION_LIMIT);
        let mut attempt = 1;
        loop {
            match database.try_to_migrate(tables).await {
                Ok(()) => return Ok(()),
                // Another process is migrating.
                Err(error) if error.is(&DB_BUSY) && Instant::now() < end => {}
                Err(_) if attempt < ATTEMPTS_MAX => attempt += 1,
                Err(error) => return Err(OpenError::of(&error)),
            }
            sleep(Duration::from_millis(50) * attempt).await;
        }
    }

    fn try_to_migrate<'a>(&'a self, tables: &'a Tables) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let owner = tables.owner;
            let history = "SELECT checksum FROM catena_migrations WHERE owner = ? ORDER BY version";
            let applied = match self.query(history, values![owner]).await {
                Ok(applied) => applied,
                Err(_no_table) => {
                    self.execute(CREATE_HISTORY, values![]).await?;
                    self.query(history, values![owner]).await?
                }
            };

            let migrations = (1..).zip(tables.migrations[self.dialect() as usize].iter().copied());
            for ((version, sql), row) in migrations.clone().zip(&applied) {
                if row.integer(0)? != checksum(sql) {
                    return Err(Error::internal(format!(
                        "migration {version} of {owner} has changed since it was run: restore it, and add a new migration"
                    )));
                }
            }

            let pending: Vec<_> = migrations.skip(applied.len()).collect();
            // Other databases commit all migrations together, which saves syncs.
            let per_commit = match self.dialect() {
                Dialect::MySql => 1,
                Dialect::Sqlite | Dialect::Postgres => usize::MAX,
            };
            for migrations in pending.chunks(per_commit) {
                self.apply(owner, migrations).await?;
            }
            Ok(())
        })
    }

    /// The uncommitted record of a migration makes other processes wait for it.
    async fn apply(&self, owner: &str, migrations: &[(i64, &str)]) -> Result<()> {
        let record = "INSERT INTO catena_migrations (owner, version, checksum) VALUES (?, ?, ?)";
        let mut tx = self.begin_migration().await?;
        for &(version, sql) in migrations {
            if !tx
                .insert_new(record, values![owner, version, checksum(sql)])
                .await?
            {
                continue;
            }

            let result = match self.dialect() == Dialect::MySql && !changes_rows(sql) {
                true => self.change_mysql_schema(sql).await,
                false => tx.execute(sql, Vec::new()).await.map(drop),
            };
            result.map_err(|error| {
                let cause = error.causes().unwrap_or_else(|| error.to_string());
                Error::internal(format!("migration {version} of {owner} fails: {cause}"))
            })?;
        }
        commit_migration(tx).await
    }

    /// MySQL commits before it changes the schema, so the change needs a connection of its own. An
    /// "already exists" error counts as success: an earlier process made the change, and died before recording it.
    async fn change_mysql_schema(&self, sql: &str) -> Result<()> {
        let mut tx = self.begin_migration().await?;
        match tx.run(Mode::Direct, sql, Vec::new()).await {
            Ok(_) => commit_migration(tx).await,
            Err(error) if is_already_defined(&error) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Begins a transaction whose statements may take long.
    async fn begin_migration(&self) -> Result<Transaction> {
        let mut tx = self.begin().await?;
        tx.statement_limit = MIGRATION_LIMIT;
        tx.is_reusable = false;
        let limit = match self.dialect() {
            Dialect::Sqlite => return Ok(tx),
            Dialect::MySql => mysql_time_limit(MIGRATION_LIMIT),
            Dialect::Postgres => {
                "SELECT set_config('statement_timeout', '0', true), set_config('lock_timeout', '0', true)".to_owned()
            }
        };
        tx.run(Mode::Direct, &limit, Vec::new()).await?;
        Ok(tx)
    }
}

async fn commit_migration(mut tx: Transaction) -> Result<()> {
    if tx.database.dialect() == Dialect::MySql {
        let limit = mysql_time_limit(STATEMENT_LIMIT);
        tx.run(Mode::Direct, &limit, Vec::new()).await?;
    }
    tx.commit().await
}

fn changes_rows(sql: &str) -> bool {
    let lines = sql
        .lines()
        .filter(|line| !line.trim_start().starts_with("--"));
    let verb = lines
        .flat_map(str::split_whitespace)
        .next()
        .unwrap_or_default();
    ["INSERT", "REPLACE", "UPDATE", "DELETE", "WITH"].contains(&&*verb.to_ascii_uppercase())
}

/// White space does not count, so a source file may be formatted anew, or get other line endings.
fn checksum(sql: &str) -> i64 {
    let words: String = sql.split_whitespace().collect();
    murmur2(words.as_bytes()).into()
}
