//! [`SqlitePool`]: a pool of connections to an SQLite file.
//!
//! If a request is cancelled, its statement runs on until its deadline. The connection returns to the
//! pool after that.

use std::{
    fmt,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use catena_util::task::spawn_blocking;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::timeout,
};

use super::{Location, connection::OpenConnection, error::convert, in_place::may_block};
use crate::sql::{Outcome, Statement};

/// A pool of connections, which are handed out in the order of requests. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct SqlitePool(Arc<PoolInner>);

struct PoolInner {
    location: Location,
    connections_max: u32,
    permits: Arc<Semaphore>,
    /// The last connection is reused first, because its caches are warm.
    idle: Mutex<Vec<OpenConnection>>,
    changes: watch::Sender<()>,
}

/// A connection in use. It is empty while another thread runs its statement.
pub(crate) struct PooledConnection(Option<Box<Loan>>);

/// Dropping it returns the connection to the pool, unless a transaction is open.
struct Loan {
    /// `None` after [`Drop`]. The mutex is never locked; it lets tasks share references to a transaction.
    open: Option<Mutex<OpenConnection>>,
    is_discarded: bool,
    pool: Arc<PoolInner>,
    permit: Option<OwnedSemaphorePermit>,
}

impl SqlitePool {
    /// Creates the pool. Connections are opened when they are needed.
    pub(crate) fn new(location: Location, connections_max: u32) -> Self {
        Self(Arc::new(PoolInner {
            location,
            connections_max,
            permits: Arc::new(Semaphore::new(connections_max as usize)),
            idle: Mutex::default(),
            changes: watch::Sender::new(()),
        }))
    }

    /// The path of the database file.
    pub(crate) fn path(&self) -> &Path {
        &self.0.location.path
    }

    /// Is notified when a statement of this pool has changed rows, before its transaction commits.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// Returns an idle connection, or opens one. Fails if all connections are in use for longer
    /// than `limit`.
    pub(crate) async fn acquire(&self, limit: Duration) -> sqlx::Result<PooledConnection> {
        let pool = self.0.clone();
        let permit = timeout(limit, pool.permits.clone().acquire_owned()).await;
        let permit = permit.map_err(|_elapsed| sqlx::Error::PoolTimedOut)?;
        let permit = permit.map_err(|_closed| sqlx::Error::PoolClosed)?;
        let idle = pool.idle().pop();
        let lend = move |pool, open| {
            PooledConnection(Some(Box::new(Loan {
                open: Some(Mutex::new(open)),
                is_discarded: false,
                pool,
                permit: Some(permit),
            })))
        };

        if let Some(open) = idle {
            return Ok(lend(pool, open));
        }

        let connect = move || OpenConnection::connect(&pool.location).map(|open| lend(pool, open));
        on_other_thread(connect).await?.map_err(convert)
    }

    /// Waits until no connection is in use, then closes all of them.
    pub(crate) async fn close(&self) {
        let Self(pool) = self;
        // Only fails if the pool is closed already.
        let _all = pool.permits.acquire_many(pool.connections_max).await;
        pool.permits.close();
        let idle = std::mem::take(&mut *pool.idle());
        let _dropped_in_any_case = on_other_thread(move || drop(idle)).await;
    }
}

async fn on_other_thread<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> sqlx::Result<T> {
    let result = spawn_blocking(call).await;
    result.map_err(|_runtime_ends| sqlx::Error::WorkerCrashed)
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

impl PooledConnection {
    /// Runs a statement until `deadline`. Fails if an earlier statement was abandoned.
    pub(crate) async fn run(
        &mut self,
        statement: &Statement,
        deadline: Instant,
    ) -> sqlx::Result<Outcome> {
        let mut loan = self.0.take().ok_or(sqlx::Error::WorkerCrashed)?;
        let outcome;
        if may_block() {
            outcome = loan.run(statement, deadline);
        } else {
            let statement = statement.clone();
            let run = move || (loan.run(&statement, deadline), loan);
            (outcome, loan) = on_other_thread(run).await?;
        }
        self.0 = Some(loan);
        outcome
    }

    /// Closes the connection when it is dropped.
    pub(crate) fn discard(&mut self) {
        if let Some(loan) = &mut self.0 {
            loan.is_discarded = true;
        }
    }
}

impl Loan {
    fn run(&mut self, statement: &Statement, deadline: Instant) -> sqlx::Result<Outcome> {
        let open = self.open.as_mut().ok_or(sqlx::Error::PoolClosed)?;
        let open = open.get_mut().unwrap_or_else(PoisonError::into_inner);
        let outcome = open.run(statement, deadline).map_err(convert)?;
        if outcome.changed > 0 {
            self.pool.changes.send_replace(());
        }
        Ok(outcome)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let Some(open) = self.open.take() else { return };
        let open = open.into_inner().unwrap_or_else(PoisonError::into_inner);
        if !self.is_discarded && !open.is_in_transaction() {
            self.pool.idle().push(open);
        } else if let Ok(runtime) = Handle::try_current() {
            // Closing rolls back, and may write to the disk. The next user waits for that.
            let closed = (open, self.permit.take());
            runtime.spawn_blocking(move || drop(closed));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{database_error, sql::Mode, values};

    const ENDLESS: &str =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";

    /// A time limit that is only reached if a test hangs.
    const LONG: Duration = Duration::from_secs(60);

    fn pool(connections_max: u32) -> SqlitePool {
        SqlitePool::new(Location::parse("sqlite::memory:").unwrap(), connections_max)
    }

    async fn query(
        connection: &mut PooledConnection,
        sql: &str,
        limit: Duration,
    ) -> sqlx::Result<Vec<i64>> {
        let statement = Statement::new(Mode::Query, sql.to_owned(), values![1, 2]);
        let outcome = connection.run(&statement, Instant::now() + limit).await?;
        Ok(outcome
            .rows
            .iter()
            .map(|row| row.integer(0).unwrap())
            .collect())
    }

    #[tokio::test]
    async fn a_statement_ends_at_its_deadline() {
        let mut connection = pool(1).acquire(LONG).await.unwrap();
        let ended = query(&mut connection, ENDLESS, Duration::from_millis(50)).await;
        assert_eq!(
            database_error(ended.unwrap_err()).reason(),
            "DEADLINE_EXCEEDED"
        );
        assert_eq!(query(&mut connection, "SELECT 1", LONG).await.unwrap(), [1]);
    }

    #[tokio::test]
    async fn several_statements_share_the_values() {
        let mut connection = pool(1).acquire(LONG).await.unwrap();
        let rows = query(
            &mut connection,
            "SELECT ?; SELECT ?; SELECT $2; SELECT ?1;",
            LONG,
        )
        .await;
        assert_eq!(rows.unwrap(), [1, 2, 2, 1]);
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

    #[tokio::test]
    async fn a_connection_returns_after_its_abandoned_statement() {
        let pool = pool(1);
        let mut connection = pool.acquire(LONG).await.unwrap();
        let (begun, limit) = (Instant::now(), Duration::from_secs(1));
        let abandoned = query(&mut connection, ENDLESS, limit);
        assert!(futures_util::FutureExt::now_or_never(abandoned).is_none());
        drop(connection);
        let mut connection = pool.acquire(LONG).await.unwrap();
        assert!(Instant::now() >= begun + limit);
        assert_eq!(query(&mut connection, "SELECT 1", LONG).await.unwrap(), [1]);
    }

    #[tokio::test]
    async fn an_open_transaction_does_not_reach_the_next_user() {
        let pool = pool(1);
        for _ in 0..2 {
            let mut connection = pool.acquire(LONG).await.unwrap();
            query(&mut connection, "BEGIN IMMEDIATE", LONG)
                .await
                .unwrap();
        }
    }

    #[tokio::test]
    async fn closing_waits_for_connections_in_use() {
        let pool = pool(2);
        let connection = pool.acquire(LONG).await.unwrap();
        let closing = catena_util::task::spawn({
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
