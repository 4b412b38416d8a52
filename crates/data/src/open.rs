//! Opening databases.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use catena_client::Kv;
use catena_middleware::error::{Error, Result};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{
    Database, StoreDatabase, Tables,
    error::is_locked,
    pools::{ACQUIRE_TIMEOUT, Pools, STATEMENT_LIMIT},
    servers,
    sqlite::{Location, PooledConnection, SqlitePool},
};

/// The most connections of one process. With SQLite, the most connections that read.
pub(super) const CONNECTIONS_MAX: u32 = 10;

/// Pause before a locked SQLite database is opened again.
const LOCKED_PAUSE: Duration = Duration::from_millis(10);

/// Why a database cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The URL has an unknown scheme.
    #[error(
        "database URL must begin with sqlite:, mysql:, mariadb:, postgres:, postgresql: or store:"
    )]
    Scheme,
    /// The URL is malformed, or the database cannot be reached.
    #[error("cannot open the database: {0}")]
    Open(#[from] sqlx::Error),
    /// The schema cannot be migrated.
    #[error("cannot prepare the schema: {0}")]
    Migrate(#[from] sqlx::migrate::MigrateError),
}

impl OpenError {
    #[doc(hidden)]
    pub fn configuration(text: impl Into<String>) -> Self {
        sqlx::Error::Configuration(text.into().into()).into()
    }

    pub(crate) fn of(error: &Error) -> Self {
        Self::configuration(error.causes().unwrap_or_else(|| error.to_string()))
    }

    /// Whether the URL or a setting of the server is wrong. A failed connection has an I/O error as its cause.
    pub(crate) fn is_of_settings(&self) -> bool {
        matches!(self, Self::Open(sqlx::Error::Configuration(cause)) if !cause.is::<std::io::Error>())
    }

    /// The cause, without the words that wrappers add.
    #[doc(hidden)]
    pub fn cause(&self) -> String {
        match self {
            Self::Open(sqlx::Error::Configuration(cause)) => cause.to_string(),
            Self::Open(sqlx::Error::PoolTimedOut) => "the server accepts no connection".to_owned(),
            Self::Open(cause) => cause.to_string(),
            Self::Scheme | Self::Migrate(_) => self.to_string(),
        }
    }
}

/// The kind of database that a URL selects.
enum Kind<'a> {
    Sqlite,
    /// With the part of the URL after the scheme.
    MySql(&'a str),
    Postgres,
    Store,
}

impl<'a> Kind<'a> {
    fn of(url: &'a str) -> Result<Self, OpenError> {
        match url.split_once(':').ok_or(OpenError::Scheme)? {
            ("sqlite", _) => Ok(Self::Sqlite),
            ("mysql" | "mariadb", rest) => Ok(Self::MySql(rest)),
            ("postgres" | "postgresql", _) => Ok(Self::Postgres),
            ("store", "") => Ok(Self::Store),
            ("store", _) => Err(OpenError::configuration(
                "nothing may follow `store:`, which is the store of this process; \
                 --endpoints and --namespace select the store and the data",
            )),
            _ => Err(OpenError::Scheme),
        }
    }
}

impl Database {
    /// Checks that a URL selects a kind of database.
    #[doc(hidden)]
    pub fn check_url(url: &str) -> Result<(), OpenError> {
        Kind::of(url).map(drop)
    }

    /// Like [`connect`](Self::connect), without the tables for messages, leases and shards.
    #[doc(hidden)]
    pub async fn open(url: &str, tables: &Tables) -> Result<Self, OpenError> {
        let database = Self::open_unchanged(url).await?;
        Box::pin(database.migrate(tables)).await?;
        Ok(database)
    }

    /// Opens a database without creating any table.
    #[doc(hidden)]
    pub async fn open_unchanged(url: &str) -> Result<Self, OpenError> {
        Ok(Self::new(Self::open_pools(url).await?, ""))
    }

    /// Opens an SQL database for [`connect`](Self::connect).
    pub(crate) async fn open_for(url: &str, owner: &'static str) -> Result<Self, OpenError> {
        Self::check_sql_url(url)?;
        let pools = Self::open_pools(url).await?;
        Ok(Self::new(pools, owner))
    }

    /// Checks that a URL selects an SQL database that keeps its data.
    #[doc(hidden)]
    pub fn check_sql_url(url: &str) -> Result<(), OpenError> {
        let is_durable = match Kind::of(url) {
            Ok(Kind::Sqlite) => sqlite_file(url).is_some(),
            Ok(Kind::MySql(_) | Kind::Postgres) => true,
            Ok(Kind::Store) | Err(_) => false,
        };
        let text = "expected sqlite:FILE, mysql://…, mariadb://… or postgres://…";
        is_durable
            .then_some(())
            .ok_or_else(|| OpenError::configuration(text))
    }

    fn open_pools(url: &str) -> BoxFuture<'_, Result<Pools, OpenError>> {
        Box::pin(async move {
            Ok(match Kind::of(url)? {
                Kind::Sqlite => open_sqlite(url).await?,
                Kind::MySql(rest) => servers::open_mysql(&format!("mysql:{rest}")).await?,
                Kind::Postgres => servers::open_postgres(url).await?,
                Kind::Store => {
                    let text = "`store:` needs a store: open the service with `open_in`";
                    return Err(OpenError::configuration(text));
                }
            })
        })
    }

    /// Like [`open`](Self::open), but the URL may also be `store:`. The store need not answer yet.
    #[doc(hidden)]
    pub async fn open_with_store(
        url: &str,
        tables: &Tables,
        kv: Arc<dyn Kv>,
        namespace: &str,
    ) -> Result<Self, OpenError> {
        let Kind::Store = Kind::of(url)? else {
            return Self::open(url, tables).await;
        };
        let namespace = namespace.to_owned();
        Ok(Self::new(Pools::Store(StoreDatabase { kv, namespace }), ""))
    }
}

/// Creates a database file that only its owner can read, if there is none. SQLite would let all
/// users of the machine read it. It gives its other files the permissions of this one.
fn create_private_file(path: &Path) {
    // If this fails, the file exists, or SQLite reports the error. An existing file must not be
    // opened: closing it would release the locks of other connections of this process.
    let _exists_or_reported = catena_util::private::create_file(path);
}

/// The file that an `sqlite:` URL names. `None` for other URLs, and for a database in memory.
#[doc(hidden)]
pub fn sqlite_file(url: &str) -> Option<PathBuf> {
    if !url.starts_with("sqlite:") || url.contains(":memory:") || url.contains("mode=memory") {
        return None;
    }
    // Invalid parameters are reported when the database is opened.
    let file = Location::parse(url.split('?').next()?).ok()?.path;
    file.file_name().is_some().then_some(file)
}

async fn open_sqlite(url: &str) -> Result<Pools, OpenError> {
    let location = Location::parse(url).map_err(OpenError::configuration)?;
    if let Some(file) = sqlite_file(url) {
        create_private_file(&file);
    }
    let writer = SqlitePool::new(location.clone(), 1);
    first_connection(&writer).await?;
    let readers = SqlitePool::new(location, CONNECTIONS_MAX);
    Ok(Pools::Sqlite { writer, readers })
}

/// The first connection switches a new database to WAL mode. If another process does so at the same
/// time, SQLite fails at once, without waiting for `busy_timeout`.
async fn first_connection(pool: &SqlitePool) -> sqlx::Result<PooledConnection> {
    let deadline = Instant::now() + STATEMENT_LIMIT;
    loop {
        match pool.acquire(ACQUIRE_TIMEOUT).await {
            Err(error) if is_locked(&error) && Instant::now() < deadline => {
                sleep(LOCKED_PAUSE).await;
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn new_database_is_opened_when_another_process_has_released_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new.db");
        let url = format!("sqlite:{}", path.display());
        let other = rusqlite::Connection::open(path).unwrap();
        other.execute_batch("BEGIN IMMEDIATE").unwrap();
        let release = async {
            sleep(10 * LOCKED_PAUSE).await;
            other.execute_batch("ROLLBACK").unwrap();
        };
        let (opened, ()) = tokio::join!(open_sqlite(&url), release);
        assert_eq!(opened.err().map(|error| error.to_string()), None);
    }
}
