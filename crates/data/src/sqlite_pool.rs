//! [`SqlitePool`]: a pool of connections to an SQLite file.
//!
//! In sqlx each SQLite connection has its own thread, and switching to it and back costs more than
//! most statements. sqlx's pool switches twice for each use, to check that the connection is alive,
//! and a third switch would be needed to set a time limit. This pool avoids all three: a file does
//! not disconnect, so no check is needed, and the deadline of a statement is shared memory that
//! both threads read.
//!
//! If a request is cancelled, its statement runs on until its deadline. Such a connection is reused
//! last, and its next user first waits for the statement to end before setting another deadline.

use std::{
    fmt,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use sqlx::{
    AssertSqlSafe, ConnectOptions, Connection, SqliteConnection, sqlite::SqliteConnectOptions,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// Instructions of SQLite's virtual machine between two checks of the deadline: a few microseconds.
const PROGRESS_INTERVAL: i32 = 1000;

/// A pool of connections, which are handed out in the order of requests. Cloning is cheap.
#[derive(Clone)]
pub(super) struct SqlitePool(Arc<PoolInner>);

struct PoolInner {
    options: SqliteConnectOptions,
    connections_max: u32,
    permits: Arc<Semaphore>,
    /// The last connection is reused first, because its caches are warm.
    idle: Mutex<Vec<OpenConnection>>,
}

struct OpenConnection {
    connection: SqliteConnection,
    /// When the current statement is interrupted; `None` for never.
    deadline: Arc<Mutex<Option<Instant>>>,
    /// Whether the last statement has ended without an error.
    is_idle: bool,
    /// The last value of `busy_timeout` that was set.
    lock_wait: Option<Duration>,
}

/// A connection in use. Dropping it returns it to the pool.
pub(crate) struct PooledConnection {
    /// `None` only if connecting failed, or if the connection was discarded.
    open: Option<OpenConnection>,
    pool: Arc<PoolInner>,
    _permit: OwnedSemaphorePermit,
}

impl SqlitePool {
    /// Creates the pool. Connections are opened when they are needed.
    pub(super) fn new(options: SqliteConnectOptions, connections_max: u32) -> Self {
        Self(Arc::new(PoolInner {
            options,
            connections_max,
            permits: Arc::new(Semaphore::new(connections_max as usize)),
            idle: Mutex::default(),
        }))
    }

    /// The path of the database file.
    pub(super) fn path(&self) -> &Path {
        self.0.options.get_filename()
    }

    /// Returns an idle connection, or opens one. Fails if all connections are in use for longer
    /// than `limit`.
    pub(super) async fn acquire(&self, limit: Duration) -> sqlx::Result<PooledConnection> {
        let Self(pool) = self;
        let permit = timeout(limit, pool.permits.clone().acquire_owned()).await;
        let permit = permit.map_err(|_elapsed| sqlx::Error::PoolTimedOut)?;
        let permit = permit.map_err(|_closed| sqlx::Error::PoolClosed)?;
        let mut connection = PooledConnection {
            open: pool.idle().pop(),
            pool: pool.clone(),
            _permit: permit,
        };
        if let Some(open) = &mut connection.open
            && !open.is_idle
            && open.connection.ping().await.is_err()
        {
            connection.open = None;
        }
        if connection.open.is_none() {
            connection.open = Some(OpenConnection::connect(&pool.options).await?);
        }
        Ok(connection)
    }

    /// Waits until no connection is in use, then closes all of them.
    pub(super) async fn close(&self) {
        let Self(pool) = self;
        // Only fails if the pool is closed already.
        let _all = pool.permits.acquire_many(pool.connections_max).await;
        pool.permits.close();
        let idle = std::mem::take(&mut *pool.idle());
        for open in idle {
            // Only fails if the connection's thread has ended, which closes the connection as well.
            let _closed = open.connection.close().await;
        }
    }
}

impl fmt::Debug for SqlitePool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let free = self.0.permits.available_permits();
        f.debug_struct("SqlitePool").field("free", &free).finish()
    }
}

impl PoolInner {
    fn idle(&self) -> MutexGuard<'_, Vec<OpenConnection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenConnection {
    async fn connect(options: &SqliteConnectOptions) -> sqlx::Result<Self> {
        let mut connection = options.connect().await?;
        let deadline = Arc::new(Mutex::new(None));
        let shared = deadline.clone();
        let may_continue = move || {
            let deadline = *shared.lock().unwrap_or_else(PoisonError::into_inner);
            deadline.is_none_or(|deadline| Instant::now() < deadline)
        };
        let mut handle = connection.lock_handle().await?;
        handle.set_progress_handler(PROGRESS_INTERVAL, may_continue);
        drop(handle);
        Ok(Self {
            connection,
            deadline,
            is_idle: true,
            lock_wait: None,
        })
    }
}

impl PooledConnection {
    fn open(&mut self) -> &mut OpenConnection {
        self.open.as_mut().expect("acquire() has set it")
    }

    /// Sets the deadline of the following statements.
    pub(super) fn set_deadline(&mut self, deadline: Instant) {
        let shared = &self.open().deadline;
        *shared.lock().unwrap_or_else(PoisonError::into_inner) = Some(deadline);
    }

    /// Sets how long the following statements wait for the write lock.
    pub(super) async fn set_lock_wait(&mut self, wait: Duration) -> sqlx::Result<()> {
        if self.open().lock_wait.take() != Some(wait) {
            let pragma = format!("PRAGMA busy_timeout = {}", wait.as_millis().max(1));
            sqlx::raw_sql(AssertSqlSafe(pragma))
                .execute(self.start_statement())
                .await?;
        }
        self.open().lock_wait = Some(wait);
        Ok(())
    }

    /// The connection, for one statement. The connection counts as busy until
    /// [`finish_statement`](Self::finish_statement) is called.
    pub(crate) fn start_statement(&mut self) -> &mut SqliteConnection {
        let open = self.open();
        open.is_idle = false;
        &mut open.connection
    }

    /// Closes the connection. It must not be used afterwards.
    pub(super) fn discard(&mut self) {
        self.open = None;
    }

    /// Marks the connection as idle.
    pub(crate) fn finish_statement(&mut self) {
        self.open().is_idle = true;
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        let Some(open) = self.open.take() else {
            return;
        };
        let mut idle = self.pool.idle();
        match open.is_idle {
            true => idle.push(open),
            false => idle.insert(0, open),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database_error;

    const ENDLESS: &str =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";

    /// A time limit that is only reached if a test hangs.
    const LONG: Duration = Duration::from_secs(60);

    fn pool(connections_max: u32) -> SqlitePool {
        SqlitePool::new("sqlite::memory:".parse().unwrap(), connections_max)
    }

    async fn one(connection: &mut PooledConnection) -> i64 {
        let one = sqlx::query_scalar("SELECT 1").fetch_one(connection.start_statement());
        let one = one.await.unwrap();
        connection.finish_statement();
        one
    }

    #[tokio::test]
    async fn a_statement_ends_at_its_deadline() {
        let pool = pool(1);
        let mut connection = pool.acquire(LONG).await.unwrap();
        connection.set_deadline(Instant::now() + Duration::from_millis(50));
        let ended = sqlx::query(ENDLESS).fetch_one(connection.start_statement());
        assert_eq!(
            database_error(ended.await.unwrap_err()).reason(),
            "DEADLINE_EXCEEDED"
        );
        connection.set_deadline(Instant::now() + LONG);
        assert_eq!(one(&mut connection).await, 1);
    }

    #[tokio::test]
    async fn acquiring_times_out_while_all_connections_are_in_use() {
        let pool = pool(1);
        let connection = pool.acquire(LONG).await.unwrap();
        let acquired = pool.acquire(Duration::from_millis(20)).await;
        assert!(matches!(acquired, Err(sqlx::Error::PoolTimedOut)));
        drop(connection);
        assert!(pool.acquire(LONG).await.is_ok());
    }

    /// If the next user's deadline were set before the statement has ended, the statement would run
    /// on until then.
    #[tokio::test]
    async fn an_abandoned_statement_keeps_its_own_deadline() {
        let pool = pool(1);
        let mut connection = pool.acquire(LONG).await.unwrap();
        let deadline = Instant::now() + Duration::from_secs(1);
        connection.set_deadline(deadline);
        let abandoned = timeout(
            Duration::from_millis(20),
            sqlx::query(ENDLESS).fetch_one(connection.start_statement()),
        );
        assert!(abandoned.await.is_err(), "the statement never ends");
        drop(connection);
        let mut connection = pool.acquire(LONG).await.unwrap();
        assert!(Instant::now() >= deadline);
        connection.set_deadline(Instant::now() + LONG);
        let answered = timeout(LONG, one(&mut connection)).await;
        assert_eq!(answered.unwrap(), 1);
    }

    #[tokio::test]
    async fn busy_connections_are_reused_last() {
        let pool = pool(2);
        let mut busy = pool.acquire(LONG).await.unwrap();
        let mut idle = pool.acquire(LONG).await.unwrap();
        one(&mut idle).await;
        drop(idle);
        busy.start_statement();
        drop(busy);
        let idle_states = |pool: &SqlitePool| -> Vec<bool> {
            let idle = pool.0.idle();
            idle.iter().map(|open| open.is_idle).collect()
        };
        assert_eq!(idle_states(&pool), [false, true]);
        let connection = pool.acquire(LONG).await.unwrap();
        assert_eq!(idle_states(&pool), [false]);
        drop(connection);
    }

    #[tokio::test]
    async fn closing_waits_for_connections_in_use() {
        let pool = pool(2);
        let connection = pool.acquire(LONG).await.unwrap();
        let closing = tokio::spawn({
            let pool = pool.clone();
            async move { pool.close().await }
        });
        while pool.0.permits.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        assert!(!closing.is_finished());
        drop(connection);
        closing.await.unwrap();
        let refused = pool.acquire(LONG).await;
        assert!(matches!(refused, Err(sqlx::Error::PoolClosed)));
        assert!(pool.0.idle().is_empty());
    }
}
