//! Opening databases, and migrating their schema.

use std::{fs::OpenOptions, os::unix::fs::OpenOptionsExt, path::Path, str::FromStr};

use catena_middleware::error::Result;
use sqlx::{
    ConnectOptions, SqlStr,
    migrate::{Migration, MigrationType, Migrator},
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqliteSynchronous},
};

use super::{
    Database,
    pools::{ACQUIRE_TIMEOUT, Pools, STATEMENT_LIMIT},
    servers,
    sqlite_pool::SqlitePool,
};

/// The most connections of one process. With SQLite, the most connections that read.
pub(super) const CONNECTIONS_MAX: u32 = 10;

/// Attempts to migrate an SQLite database. SQLite has no lock that prevents two processes from
/// migrating at the same time.
const MIGRATION_ATTEMPTS: u32 = 5;

/// Why a database cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The URL has an unknown scheme.
    #[error("database URL must begin with sqlite:, mysql:, mariadb:, postgres: or postgresql:")]
    Scheme,
    /// The URL is malformed, or the database cannot be reached.
    #[error("cannot open the database: {0}")]
    Open(#[from] sqlx::Error),
    /// The schema cannot be migrated.
    #[error("cannot prepare the schema: {0}")]
    Migrate(#[from] sqlx::migrate::MigrateError),
}

/// The migrations of a schema, in order: the name and the statements of each script. Released
/// scripts never change.
pub(crate) type Migrations = &'static [(&'static str, &'static str)];

/// The schema of a service, for each kind of database.
pub struct Schema {
    /// For SQLite.
    pub sqlite: Migrations,
    /// For MariaDB.
    pub mysql: Migrations,
    /// For PostgreSQL.
    pub postgres: Migrations,
}

impl Database {
    /// Opens the database and migrates its schema.
    #[doc(hidden)]
    pub async fn open(url: &str, schema: &Schema) -> Result<Self, OpenError> {
        let (scheme, rest) = url.split_once(':').ok_or(OpenError::Scheme)?;
        let pools = match scheme {
            "sqlite" => open_sqlite(url, schema.sqlite).await?,
            "mysql" | "mariadb" => {
                servers::open_mysql(&format!("mysql:{rest}"), schema.mysql).await?
            }
            "postgres" | "postgresql" => servers::open_postgres(url, schema.postgres).await?,
            _ => return Err(OpenError::Scheme),
        };
        Ok(Self(pools))
    }
}

pub(super) fn migrator(migrations: Migrations) -> Migrator {
    let numbered = (1..).zip(migrations).map(|(version, (name, script))| {
        let sql = SqlStr::from_static(script);
        Migration::new(version, (*name).into(), MigrationType::Simple, sql, false)
    });
    Migrator::with_migrations(numbered.collect())
}

/// Creates a database file that only its owner can read, if there is none. SQLite would let all
/// users of the machine read it. It gives its other files the permissions of this one.
fn create_private_file(path: &Path) {
    // If this fails, the file exists, or SQLite reports the error. An existing file must not be
    // opened: closing it would release the locks of other connections of this process.
    let _exists_or_reported = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
}

async fn open_sqlite(url: &str, migrations: Migrations) -> Result<Pools, OpenError> {
    let options = SqliteConnectOptions::from_str(url)?
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Full)
        .busy_timeout(STATEMENT_LIMIT)
        .disable_statement_logging();
    let is_in_memory = url.contains(":memory:") || url.contains("mode=memory");
    if !is_in_memory {
        create_private_file(options.get_filename());
    }
    let writer = SqlitePool::new(options.clone(), 1);
    let mut connection = writer.acquire(ACQUIRE_TIMEOUT).await?;
    let migrator = migrator(migrations);
    let mut attempt = 1;
    // `Migrator::run` does not accept a borrowed connection.
    while let Err(error) = migrator
        .run_direct(None, connection.start_statement(), false)
        .await
    {
        if attempt == MIGRATION_ATTEMPTS {
            return Err(error.into());
        }
        attempt += 1;
    }
    connection.finish_statement();
    drop(connection);
    let readers = SqlitePool::new(options, CONNECTIONS_MAX);
    Ok(Pools::Sqlite { writer, readers })
}
