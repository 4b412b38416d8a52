//! [`Database`]: connections to a database of any kind.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use catena_client::request;
use catena_middleware::error::{Error, Result};
use catena_util::Opaque;
use futures_util::future::BoxFuture;
#[cfg(feature = "database-servers")]
use sqlx::{MySqlPool, PgPool, Pool};

#[cfg(feature = "database-servers")]
use super::servers::Server;
use super::{
    Admission, Connection, DB_NOT_WRITABLE, StoreDatabase, database_error,
    error::unavailable,
    shards::Gate,
    signal::Signals,
    sql::{Dialect, Value, bytes_as_hex},
    sqlite::SqlitePool,
};

/// How long a request waits for a connection.
pub(super) const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the start of a service waits for a connection.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit of a statement, unless the request's deadline is earlier.
pub(super) const STATEMENT_LIMIT: Duration = Duration::from_secs(5);

/// How long a statement waits for a lock on a server. It is below [`STATEMENT_LIMIT`], so that the
/// error tells a locked row from a slow statement.
pub(super) const LOCK_LIMIT: Duration = Duration::from_secs(4);

/// After this time without a statement, a server ends a transaction. Otherwise, a machine that is
/// lost would keep its locks until TCP gives up, which takes hours.
pub(super) const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// The key that is read to check the store. It need not exist.
const PING_KEY: &str = "/databases/v1/";

/// An open database. Clones share its connections.
#[derive(Clone, Debug)]
pub struct Database(Arc<Opaque<Shared>>, AcquireTimeout);

#[derive(Clone, Copy, Debug)]
struct AcquireTimeout(Duration);

#[derive(Debug)]
struct Shared {
    pools: Pools,
    owner: &'static str,
    name: String,
    signals: Signals,
    admission: OnceLock<Admission>,
    /// For a shard: its gate, and its database once that is open. That database has the connections.
    gate: OnceLock<Gate>,
    attached: OnceLock<Database>,
}

#[derive(Clone, Debug)]
pub(super) enum Pools {
    Sqlite {
        writer: SqlitePool,
        readers: SqlitePool,
    },
    #[cfg(feature = "database-servers")]
    MySql(MySqlPool, Arc<Server>),
    #[cfg(feature = "database-servers")]
    Postgres(PgPool, Arc<Server>),
    Store(StoreDatabase),
    /// A shard that is not open yet.
    Unopened,
}

impl Pools {
    /// The name in the topology. It has neither user nor password.
    fn name(&self) -> String {
        match self {
            Self::Sqlite { writer, .. } => {
                let file = writer.path().file_name().unwrap_or_default();
                format!("sqlite:{}", file.display())
            }
            #[cfg(feature = "database-servers")]
            Self::MySql(pool, _) => {
                let url = pool.connect_options();
                let (host, name) = (url.get_host(), url.get_database().unwrap_or_default());
                format!("mysql:{host}:{}/{name}", url.get_port())
            }
            #[cfg(feature = "database-servers")]
            Self::Postgres(pool, _) => {
                let url = pool.connect_options();
                let (host, name) = (url.get_host(), url.get_database().unwrap_or_default());
                format!("postgres:{host}:{}/{name}", url.get_port())
            }
            Self::Store(_) => "store".to_owned(),
            Self::Unopened => "unopened shard".to_owned(),
        }
    }
}

/// Whether a statement reads or writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The statement only reads.
    Read,
    /// The statement changes data.
    Write,
}

impl Database {
    /// `owner` is the service whose outbox, barrier and leases are used; empty if it has none.
    pub(super) fn new(pools: Pools, owner: &'static str) -> Self {
        let file = match &pools {
            Pools::Sqlite { writer, .. } if !owner.is_empty() => Some(writer.path()),
            _ => None,
        };
        let shared = Shared {
            owner,
            name: pools.name(),
            signals: Signals::new(file),
            admission: OnceLock::new(),
            gate: OnceLock::new(),
            attached: OnceLock::new(),
            pools,
        };

        Self(
            Arc::new(Opaque::new(shared)),
            AcquireTimeout(ACQUIRE_TIMEOUT),
        )
    }

    /// A shard, whose statements fail until its database is [attached](Self::attach).
    pub(crate) fn gated(owner: &'static str, gate: Gate) -> Self {
        let database = Self::new(Pools::Unopened, owner);
        database.0.gate.get_or_init(|| gate);
        database
    }

    pub(crate) fn attach(&self, database: Self) {
        self.0.attached.get_or_init(|| database);
    }

    pub(crate) fn is_open(&self) -> bool {
        !matches!(self.pools(), Pools::Unopened)
    }

    /// The database behind the gate of an open shard. Otherwise, this database.
    pub(crate) fn ungated(&self) -> &Self {
        self.0.attached.get().unwrap_or(self)
    }

    /// Adds the number of the shard to its error.
    pub(crate) fn mark(&self, error: Error) -> Error {
        match self.0.gate.get() {
            Some(gate) => gate.mark(error),
            None => error,
        }
    }

    /// A clone that waits 30 s for a connection instead of 1 s, for work at the start of a service.
    #[doc(hidden)]
    #[must_use]
    pub fn patient(&self) -> Self {
        Self(self.0.clone(), AcquireTimeout(START_TIMEOUT))
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(super) fn pools(&self) -> &Pools {
        &self.ungated().0.pools
    }

    /// The service that has opened the database, as in its [`Tables`](crate::Tables).
    pub fn owner(&self) -> &'static str {
        self.0.owner
    }

    /// Whether only one transaction can run at a time, in all processes together.
    #[doc(hidden)]
    pub fn has_single_writer(&self) -> bool {
        matches!(self.pools(), Pools::Sqlite { .. })
    }

    pub(crate) fn name(&self) -> &str {
        &self.ungated().0.name
    }

    pub(crate) fn signals(&self) -> &Signals {
        &self.ungated().0.signals
    }

    pub(crate) fn dialect(&self) -> Dialect {
        match self.pools() {
            #[cfg(feature = "database-servers")]
            Pools::MySql(..) => Dialect::MySql,
            #[cfg(feature = "database-servers")]
            Pools::Postgres(..) => Dialect::Postgres,
            Pools::Sqlite { .. } | Pools::Store(_) | Pools::Unopened => Dialect::Sqlite,
        }
    }

    pub(crate) fn is_sharding_proxy(&self) -> bool {
        match self.pools() {
            #[cfg(feature = "database-servers")]
            Pools::MySql(_, server) => server.is_sharding_proxy,
            _ => false,
        }
    }

    /// Translates a portable statement, and its parameters if they need it.
    pub(crate) fn translate(&self, sql: &str, values: &mut [Value]) -> String {
        let sql = self.dialect().translate(sql);
        match self.is_sharding_proxy() {
            true => bytes_as_hex(&sql, values),
            false => sql,
        }
    }

    /// The size of the longest statement that the database accepts.
    pub(crate) fn statement_bytes_max(&self) -> usize {
        match self.pools() {
            #[cfg(feature = "database-servers")]
            Pools::MySql(_, server) => server.packet_bytes_max,
            _ => usize::MAX,
        }
    }

    /// From now on, new connections to a server must find this token in `catena_identity`.
    #[cfg(feature = "database-servers")]
    pub(crate) fn expect_token(&self, token: &str) {
        if let Pools::MySql(_, server) | Pools::Postgres(_, server) = self.pools() {
            server.token.get_or_init(|| token.to_owned());
        }
    }

    /// Closes the idle connections to a server that has refused a write. After a failover, they lead
    /// to the old primary, and new ones lead to the new primary.
    pub(crate) fn follow_failover(&self, error: &Error) {
        match (self.pools(), error.is(&DB_NOT_WRITABLE)) {
            #[cfg(feature = "database-servers")]
            (Pools::MySql(pool, _), true) => close_idle(pool),
            #[cfg(feature = "database-servers")]
            (Pools::Postgres(pool, _), true) => close_idle(pool),
            _ => {}
        }
    }

    /// From now on, statements and transactions fail while other instances use another database.
    #[doc(hidden)]
    pub fn require(&self, admission: Admission) {
        self.ungated().0.admission.get_or_init(|| admission);
    }

    /// Fails while other instances use another database.
    pub(crate) async fn admit(&self) -> Result<()> {
        match self.ungated().0.admission.get() {
            Some(admission) => admission.admit().await,
            None => Ok(()),
        }
    }

    pub(crate) fn admitted_connection(&self, access: Access) -> BoxFuture<'_, Result<Connection>> {
        Box::pin(async move {
            if let Some(gate) = self.0.gate.get() {
                // A patient caller waits for the locks of a blocked shard.
                let is_patient = self.1.0 == START_TIMEOUT;
                gate.admit(access == Access::Write && !is_patient).await?;
            }
            self.admit().await?;
            self.take_connection(access).await
        })
    }

    /// The store, if it is the database. It has no connections for SQL statements.
    #[doc(hidden)]
    pub fn store(&self) -> Option<&StoreDatabase> {
        match self.pools() {
            Pools::Store(store) => Some(store),
            _ => None,
        }
    }

    /// Checks that the database responds.
    #[doc(hidden)]
    pub async fn ping(&self) -> Result<()> {
        if let Some(store) = self.store() {
            let read = store.range(request::get(PING_KEY));
            return store.limited(read).await.map(drop);
        }
        let mut session = self.acquire(Access::Read).await?;
        session.query("SELECT 1", Vec::new()).await.map(drop)
    }

    /// Closes all connections. With SQLite, the writer is closed last, after all queued writes.
    pub async fn close(&self) {
        match self.pools() {
            Pools::Sqlite { writer, readers } => {
                readers.close().await;
                writer.close().await;
            }
            #[cfg(feature = "database-servers")]
            Pools::MySql(pool, server) => close_within_limit(pool, server).await,
            #[cfg(feature = "database-servers")]
            Pools::Postgres(pool, server) => close_within_limit(pool, server).await,
            Pools::Store(_) | Pools::Unopened => {}
        }
    }

    /// The future is boxed, so that callers neither compile nor store it.
    pub(crate) fn take_connection(&self, access: Access) -> BoxFuture<'_, Result<Connection>> {
        Box::pin(self.take_from_pool(access))
    }

    async fn take_from_pool(&self, access: Access) -> Result<Connection> {
        let AcquireTimeout(limit) = self.1;
        Ok(match self.pools() {
            Pools::Sqlite { writer, readers } => {
                let pool = match access {
                    Access::Read => readers,
                    Access::Write => writer,
                };
                Connection::Sqlite(pool.acquire(limit).await.map_err(database_error)?)
            }
            #[cfg(feature = "database-servers")]
            Pools::MySql(pool, server) => {
                Connection::MySql(server.acquirer.acquire(pool, limit).await?)
            }
            #[cfg(feature = "database-servers")]
            Pools::Postgres(pool, server) => {
                Connection::Postgres(server.acquirer.acquire(pool, limit).await?)
            }
            Pools::Store(_) => return Err(Error::internal("the store has no SQL")),
            Pools::Unopened => return Err(unavailable()),
        })
    }
}

#[cfg(feature = "database-servers")]
fn close_idle<DB: sqlx::Database>(pool: &Pool<DB>) {
    while let Some(mut connection) = pool.try_acquire() {
        connection.close_on_drop();
    }
}

/// A connection to a server that cannot be reached may never return to its pool.
#[cfg(feature = "database-servers")]
async fn close_within_limit<DB: sqlx::Database>(pool: &Pool<DB>, server: &Server) {
    server.acquirer.cancel();
    let _dropped_otherwise = tokio::time::timeout(STATEMENT_LIMIT, pool.close()).await;
}
