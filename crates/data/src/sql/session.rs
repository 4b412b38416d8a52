//! [`Session`]: a connection whose statements the database itself ends at the request's deadline.

use std::time::Instant;

use catena_middleware::{
    deadline,
    error::{Error, Result},
};
use futures_util::{FutureExt, future::BoxFuture};

use super::{
    Dialect, Row, Value,
    statement::{Mode, Outcome, Statement, wait},
};
use crate::{
    Access, Database, connection::ConnectionGuard, database_error, is_duplicate,
    pools::STATEMENT_LIMIT,
};

/// A connection for one request. Unlike [`Database::query`], it records no spans and does not check
/// the database's identity.
pub struct Session<'a> {
    database: &'a Database,
    guard: ConnectionGuard,
    deadline: Instant,
}

impl Database {
    /// Acquires a connection for one request. Its statements end at the request's deadline.
    #[doc(hidden)]
    pub async fn acquire(&self, access: Access) -> Result<Session<'_>> {
        let deadline = Instant::now() + deadline::outbound_timeout(STATEMENT_LIMIT)?;
        let mut guard = ConnectionGuard::new(self.take_connection(access).await?);
        guard.is_reusable = self.dialect() == Dialect::Sqlite;
        let remaining = deadline.saturating_duration_since(Instant::now());
        let limited = guard.connection.limit(remaining);
        wait(deadline, limited.boxed())
            .await?
            .map_err(database_error)?;
        guard.is_reusable = true;
        Ok(Session {
            database: self,
            guard,
            deadline,
        })
    }
}

impl Session<'_> {
    /// Runs a query.
    pub async fn query(&mut self, sql: &str, values: Vec<Value>) -> Result<Vec<Row>> {
        Ok(self.run(Mode::Query, sql, values).await?.rows)
    }

    /// Runs and commits a statement. Returns the number of rows that it has matched.
    pub async fn execute(&mut self, sql: &str, values: Vec<Value>) -> Result<u64> {
        Ok(self.run(Mode::Execute, sql, values).await?.changed)
    }

    /// Runs `INSERT INTO table (columns) VALUES (…)`, and returns the `id` of the row. Without an `id`, the
    /// database assigns one.
    pub async fn insert(
        &mut self,
        (table, columns): (&str, &str),
        id: Option<i64>,
        mut values: Vec<Value>,
    ) -> Result<i64> {
        let dialect = self.database.dialect();
        let places = vec!["?"; values.len()].join(", ");
        if let Some(id) = id {
            let overriding = match dialect {
                Dialect::Postgres => " OVERRIDING SYSTEM VALUE",
                Dialect::MySql | Dialect::Sqlite => "",
            };
            let sql =
                format!("INSERT INTO {table} ({columns}, id){overriding} VALUES ({places}, ?)");
            values.push(id.into());
            return self.execute(&sql, values).await.map(|_| id);
        }

        let sql = format!("INSERT INTO {table} ({columns}) VALUES ({places})");
        if dialect == Dialect::MySql {
            let id = self.run(Mode::Execute, &sql, values).await?.mysql_id;
            // After a deadlock, a repeated insert would get another id.
            self.guard.journal.give_up();
            return id.try_into().map_err(Error::internal);
        }
        let rows = self.query(&format!("{sql} RETURNING id"), values).await?;
        rows.first()
            .ok_or_else(|| Error::internal("no id"))?
            .integer(0)
    }

    /// Like [`insert`](Self::insert), and runs a second statement in the same transaction. The id of the new
    /// row is the last value of that statement.
    pub async fn insert_and_execute(
        mut self,
        target: (&str, &str),
        id: Option<i64>,
        values: Vec<Value>,
        (sql, mut further_values): (&str, Vec<Value>),
    ) -> Result<i64> {
        self.begin().await?;
        let id = match self.insert(target, id, values).await {
            Ok(id) => id,
            Err(error) => return Err(self.abort(error).await),
        };

        further_values.push(id.into());
        if let Err(error) = self.execute(sql, further_values).await {
            return Err(self.abort(error).await);
        }
        self.end("COMMIT").await.map(|()| id)
    }

    /// Runs an `UPDATE`, and returns these columns of its rows. MySQL has no `RETURNING`, so it runs
    /// the query `read` in the same transaction.
    pub async fn update(
        mut self,
        (sql, values): (&str, Vec<Value>),
        columns: &str,
        (read, key): (&str, Vec<Value>),
    ) -> Result<Vec<Row>> {
        if self.database.dialect() != Dialect::MySql {
            let sql = format!("{sql} RETURNING {columns}");
            return self.query(&sql, values).await;
        }

        self.begin().await?;
        if let Err(error) = self.execute(sql, values).await {
            return Err(self.abort(error).await);
        }

        let rows = self.query(read, key).await?;
        self.end("COMMIT").await?;
        Ok(rows)
    }

    /// If the transaction does not end, closing the connection rolls it back.
    async fn begin(&mut self) -> Result<()> {
        self.guard.is_reusable = false;
        self.run(Mode::Direct, "BEGIN", Vec::new()).await.map(drop)
    }

    async fn end(&mut self, statement: &str) -> Result<()> {
        self.run(Mode::Direct, statement, Vec::new()).await?;
        self.guard.is_reusable = true;
        Ok(())
    }

    /// Passes on the error of a transaction's statement. Only a duplicate leaves the connection usable.
    async fn abort(&mut self, error: Error) -> Error {
        if is_duplicate(&error) {
            let _the_connection_is_closed_otherwise = self.end("ROLLBACK").await;
        }
        error
    }

    fn run(
        &mut self,
        mode: Mode,
        sql: &str,
        mut values: Vec<Value>,
    ) -> BoxFuture<'_, Result<Outcome>> {
        let sql = self.database.translate(sql, &mut values);
        let (database, guard, deadline) = (self.database, &mut self.guard, self.deadline);
        async move {
            // After a failure or a cancellation, a server may be unreachable, or no longer be the primary.
            let was_reusable = guard.is_reusable;
            guard.is_reusable &= database.dialect() == Dialect::Sqlite;

            let statement = Statement::new(mode, sql, values);
            let outcome = guard
                .journal
                .run(&mut guard.connection, statement, deadline);
            let outcome = wait(deadline, outcome).await?.map_err(database_error);
            match &outcome {
                Err(error) if !is_duplicate(error) => database.follow_failover(error),
                Ok(_) | Err(_) => guard.is_reusable = was_reusable,
            }
            outcome
        }
        .boxed()
    }
}
