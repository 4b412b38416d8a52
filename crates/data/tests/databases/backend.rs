//! [`Backend`]: creates the databases of a case.

use std::{fmt::Debug, sync::Arc};

use anyhow::{Context, Result, bail, ensure};
use catena_data::{Database, OpenError, Tables, is_transient, values};
use catena_middleware::reasons;
use framework::programs::{DatabaseKind, DatabaseServer, PgBouncer};
use tempfile::TempDir;
use tokio::sync::OnceCell;

/// `None` is SQLite.
pub(crate) const KINDS: [(&str, Option<DatabaseKind>); 5] = [
    ("sqlite", None),
    ("mysql", Some(DatabaseKind::MySql)),
    ("mariadb", Some(DatabaseKind::MariaDb)),
    ("postgres", Some(DatabaseKind::Postgres)),
    ("pgbouncer", Some(DatabaseKind::Postgres)),
];

/// Defaults that administrators set, and that a connection must not rely on.
fn unusual_defaults(kind: DatabaseKind) -> Vec<&'static str> {
    let sql_mode = match kind {
        DatabaseKind::MySql => "--sql-mode=ANSI,NO_BACKSLASH_ESCAPES",
        DatabaseKind::MariaDb => "--sql-mode=ORACLE,EMPTY_STRING_IS_NULL",
        DatabaseKind::Postgres => {
            return vec![
                "--default-transaction-isolation=serializable",
                "--synchronous-commit=off",
                "--standard-conforming-strings=off",
                "--bytea-output=escape",
                "--timezone=Asia/Shanghai",
                "--deadlock-timeout=100ms",
            ];
        }
    };

    vec![
        sql_mode,
        "--autocommit=0",
        "--completion-type=CHAIN",
        "--default-storage-engine=MyISAM",
        "--transaction-isolation=SERIALIZABLE",
        "--max-allowed-packet=1M",
        "--character-set-server=latin1",
        "--default-time-zone=+08:00",
        "--init-connect=SET sql_safe_updates = 1, sql_select_limit = 1, max_join_size = 1000000",
    ]
}

pub(crate) const CREATE_ITEMS: &str = "CREATE TABLE items (id {id}, amount BIGINT)";
pub(crate) const ITEMS: Tables = Tables::new("test", &[CREATE_ITEMS]);

/// The servers, which start when a case needs them.
#[derive(Default)]
pub(crate) struct Servers {
    pooler: OnceCell<PgBouncer>,
    by_kind: [OnceCell<DatabaseServer>; 3],
}

/// The kind of database that a case runs on.
pub(crate) struct Backend {
    pub(crate) kind: Option<DatabaseKind>,
    is_pooled: bool,
    servers: Arc<Servers>,
    dir: TempDir,
}

impl Backend {
    pub(crate) fn new(
        servers: Arc<Servers>,
        kind: Option<DatabaseKind>,
        is_pooled: bool,
    ) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        Ok(Self {
            kind,
            is_pooled,
            servers,
            dir,
        })
    }

    pub(crate) async fn server(&self) -> Result<&DatabaseServer> {
        self.server_of(self.kind.context("SQLite has no server")?)
            .await
    }

    async fn server_of(&self, kind: DatabaseKind) -> Result<&DatabaseServer> {
        let flags = unusual_defaults(kind);
        let start = || DatabaseServer::start_with(kind, &flags);
        self.servers.by_kind[kind as usize]
            .get_or_try_init(start)
            .await
    }

    /// The URL of a new, empty database.
    pub(crate) async fn url(&self) -> Result<String> {
        self.url_of(self.kind).await
    }

    pub(crate) async fn url_of(&self, kind: Option<DatabaseKind>) -> Result<String> {
        match kind {
            Some(kind @ DatabaseKind::Postgres) if self.is_pooled => {
                let server = self.server_of(kind).await?;
                let start = || PgBouncer::start(server, "session");
                let pooler = self.servers.pooler.get_or_try_init(start).await?;
                Ok(pooler.url(&server.create_database()?))
            }
            Some(kind) => self.server_of(kind).await?.create_database(),
            None => {
                let file = self.dir.path().join(rand::random::<u64>().to_string());
                Ok(format!("sqlite:{}", file.display()))
            }
        }
    }

    /// A new database with these tables.
    pub(crate) async fn open(&self, tables: &Tables) -> Result<Database> {
        connect(&self.url().await?, tables).await
    }
}

/// Opens a database as another process would. On a busy machine, a connection can take a second.
pub(crate) async fn connect(url: &str, tables: &Tables) -> Result<Database> {
    Ok(Database::connect(url, tables).await?.patient())
}

/// The name of the database in a URL of a server, which is also the name of its user.
pub(crate) fn name_in(url: &str) -> &str {
    url.rsplit('/').next().unwrap_or_default()
}

/// The first column of a query's rows.
pub(crate) async fn integers(database: &Database, sql: &str) -> Result<Vec<i64>> {
    let rows = database.query(sql, values![]).await?;
    rows.iter().map(|row| Ok(row.integer(0)?)).collect()
}

/// Repeats an operation while it fails in a way that tells clients to repeat it.
pub(crate) async fn retry<T>(
    mut operation: impl AsyncFnMut() -> catena_middleware::Result<T>,
) -> Result<T> {
    loop {
        match operation().await {
            Err(error) if is_transient(&error) || error.is(&reasons::DEADLINE_EXCEEDED) => {}
            result => return Ok(result?),
        }
    }
}

/// Checks that a database was refused with a message that has this text, and not the password.
pub(crate) fn check_refused(opened: Result<impl Debug, OpenError>, expected: &str) -> Result<()> {
    let Err(error) = opened else {
        bail!("opened, but expected {expected:?}");
    };
    let text = format!("{error} {error:?}");
    ensure!(
        error.cause().contains(expected),
        "expected {expected:?}: {text}"
    );
    ensure!(!text.contains(DatabaseServer::PASSWORD), "{text}");
    Ok(())
}
