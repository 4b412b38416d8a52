//! Runs single statements.

use std::time::{Duration, Instant};

use catena_middleware::{
    deadline,
    error::{Error, Result, reasons},
};
use futures_util::{FutureExt, future::BoxFuture};
#[cfg(feature = "database-servers")]
use sqlx::AssertSqlSafe;
use tokio::time::timeout;

#[cfg(feature = "database-servers")]
use super::row::Native;
use super::{Row, Value};
use crate::{
    Access, Connection, Database, connection::ConnectionGuard, error::statement_error,
    pools::STATEMENT_LIMIT,
};

/// How much longer than its time limit a statement is awaited, so that the database ends it first.
const GRACE: Duration = Duration::from_millis(500);

/// How a statement is run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Query,
    Execute,
    /// Without preparing it, because MySQL cannot prepare `BEGIN`.
    Direct,
}

/// A statement in the database's own dialect.
#[derive(Clone)]
pub(crate) struct Statement {
    pub(crate) mode: Mode,
    pub(crate) sql: String,
    pub(crate) values: Vec<Value>,
}

impl Statement {
    pub(crate) fn new(mode: Mode, sql: String, values: Vec<Value>) -> Self {
        Self { mode, sql, values }
    }
}

#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) rows: Vec<Row>,
    pub(crate) changed: u64,
    /// The id that MySQL has assigned to a new row.
    pub(super) mysql_id: u64,
}

#[cfg(feature = "database-servers")]
macro_rules! run_prepared {
    ($executor:expr, $native:path, $mode:expr, $sql:expr, $values:expr $(, $id:ident)?) => {{
        let mut query = sqlx::query(AssertSqlSafe($sql));
        for value in $values {
            query = match value {
                Value::Integer(value) => query.bind(value),
                Value::Real(value) => query.bind(value),
                Value::Text(value) => query.bind(value),
                Value::Bytes(value) => query.bind(value),
            };
        }
        let mut outcome = Outcome::default();
        if $mode == Mode::Query {
            // MariaDB can return the rows of a write before its commit, which may fail.
            let rows = query.fetch_all($executor).await?;
            outcome.rows = rows.into_iter().map(|row| Row($native(row))).collect();
        } else {
            let done = query.execute($executor).await?;
            outcome.changed = done.rows_affected();
            $(outcome.mysql_id = done.$id();)?
        }
        outcome
    }};
}

impl ConnectionGuard {
    /// Runs a statement within `limit` and the request's deadline. The future is boxed, so that callers
    /// neither compile nor store it.
    pub(super) fn run(
        &mut self,
        statement: Statement,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Outcome>> {
        async move {
            let deadline = Instant::now() + deadline::outbound_timeout(limit)?;
            let outcome = self.journal.run(&mut self.connection, statement, deadline);
            wait(deadline, outcome).await?.map_err(statement_error)
        }
        .boxed()
    }
}

/// Waits for the database, which should answer by `deadline`.
pub(super) async fn wait<T>(deadline: Instant, answer: impl Future<Output = T>) -> Result<T> {
    let limit = deadline.saturating_duration_since(Instant::now()) + GRACE;
    let answer = timeout(limit, answer).await;
    answer.map_err(|_elapsed| Error::of(&reasons::DEADLINE_EXCEEDED))
}

impl Connection {
    pub(super) async fn run(
        &mut self,
        statement: &Statement,
        deadline: Instant,
    ) -> sqlx::Result<Outcome> {
        #[cfg(feature = "database-servers")]
        let (mode, sql, values) = (statement.mode, &*statement.sql, &statement.values);
        Ok(match self {
            Self::Sqlite(connection) => connection.run(statement, deadline).await?,
            #[cfg(feature = "database-servers")]
            Self::MySql(connection) if mode == Mode::Direct => {
                sqlx::raw_sql(AssertSqlSafe(sql))
                    .execute(&mut **connection)
                    .await?;
                Outcome::default()
            }
            #[cfg(feature = "database-servers")]
            Self::MySql(connection) => {
                run_prepared!(
                    &mut **connection,
                    Native::MySql,
                    mode,
                    sql,
                    values,
                    last_insert_id
                )
            }
            #[cfg(feature = "database-servers")]
            Self::Postgres(connection) => {
                run_prepared!(&mut **connection, Native::Postgres, mode, sql, values)
            }
        })
    }
}

impl Database {
    /// Runs a query that changes nothing. Parameters are written as `?`.
    pub async fn query(&self, sql: &str, values: Vec<Value>) -> Result<Vec<Row>> {
        Ok(self.run(Mode::Query, sql, values).await?.rows)
    }

    /// Runs and commits one statement. Returns the number of rows that it has matched.
    pub async fn execute(&self, sql: &str, values: Vec<Value>) -> Result<u64> {
        Ok(self.run(Mode::Execute, sql, values).await?.changed)
    }

    /// Like [`Transaction::insert_new`](crate::Transaction::insert_new), and commits.
    pub async fn insert_new(&self, insert: &str, values: Vec<Value>) -> Result<bool> {
        let insert = self.dialect().unless_present(insert);
        Ok(self.execute(&insert, values).await? > 0)
    }

    /// The database's time in milliseconds since 1970. Unlike their own clocks, it is the same for
    /// all processes.
    pub async fn now(&self) -> Result<i64> {
        let Some(read) = self.dialect().now() else {
            return Ok(crate::now_ms());
        };
        let rows = self.query(read, Vec::new()).await?;
        let row = rows.first().ok_or_else(|| Error::internal("no time"))?;
        row.integer(0)
    }

    /// Deletes about a thousand of the rows whose column `created_ms` is less than `before_ms`, the
    /// oldest first, so that the table is not locked for long. `condition` selects the rows further.
    /// Returns whether more may be left.
    #[doc(hidden)]
    pub async fn delete_older(
        &self,
        table: &str,
        (condition, mut values): (&str, Vec<Value>),
        before_ms: i64,
    ) -> Result<bool> {
        const ROWS_MAX: usize = 1000;
        let rows = format!("FROM {table} WHERE {condition} AND created_ms < ?");
        let oldest = format!("SELECT created_ms {rows} ORDER BY created_ms LIMIT {ROWS_MAX}");
        let before = [values.clone(), vec![before_ms.into()]].concat();
        let oldest = self.query(&oldest, before).await?;
        if let Some(last) = oldest.last() {
            values.push((last.integer(0)? + 1).into());
            self.execute(&format!("DELETE {rows}"), values).await?;
        }
        Ok(oldest.len() == ROWS_MAX)
    }

    fn run<'a>(
        &'a self,
        mode: Mode,
        sql: &'a str,
        values: Vec<Value>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let trace = self.trace(sql);
            let outcome = self.run_untraced(mode, sql, values).await;
            trace.finish(&outcome);
            outcome.map_err(|error| self.mark(error))
        })
    }

    async fn run_untraced(&self, mode: Mode, sql: &str, mut values: Vec<Value>) -> Result<Outcome> {
        let access = match mode {
            Mode::Query => Access::Read,
            Mode::Execute | Mode::Direct => Access::Write,
        };
        let mut used = ConnectionGuard::new(self.admitted_connection(access).await?);
        let sql = self.translate(sql, &mut values);
        let statement = Statement::new(mode, sql, values);
        let outcome = used.run(statement, STATEMENT_LIMIT).await;
        // After a failure, the server may be unreachable, or no longer be the primary.
        used.is_reusable = outcome.is_ok();
        outcome.inspect_err(|error| self.follow_failover(error))
    }
}
