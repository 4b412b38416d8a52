//! [`Transaction`]: statements and messages that take effect together.

use std::time::Duration;

use catena_middleware::error::{Error, Result};
use catena_telemetry::trace::{Span, SpanKind};
use catena_util::Opaque;
use futures_util::{FutureExt, future::BoxFuture};
use tokio::runtime::Handle;

use super::{
    Dialect, Row, Value,
    statement::{Mode, Outcome, Statement},
};
use crate::{
    Access, Database, Message, QUEUE, connection::ConnectionGuard, outbox, pools::STATEMENT_LIMIT,
};

/// The most rows in one `INSERT`. Longer lists are sent in parts whose lengths are powers of two, so
/// that few different statements are prepared.
const INSERT_ROWS_MAX: usize = 64;

/// The most bytes in an `INSERT` of several rows, unless the server has a lower limit.
const INSERT_BYTES_MAX: usize = 4 << 20;

/// A transaction. Dropping it without [`commit`](Self::commit) rolls it back.
///
/// On SQLite, it holds the only write lock of the file, so it must not wait for other services, and
/// its task must not write to the same database outside of it. On database servers, its isolation
/// level is `READ COMMITTED`: lock the rows that it reads and then changes with `{for update}`.
///
/// If it loses a deadlock, its statements are run again. It continues if their results are the same,
/// and fails with [`DB_BUSY`](crate::DB_BUSY) otherwise. Its locks are released in between, so they
/// protect only what is read in the transaction itself.
///
/// After a statement has failed, all further statements and the commit fail too.
pub struct Transaction {
    pub(crate) database: Database,
    /// `None` after the commit.
    open: Option<Opaque<ConnectionGuard>>,
    is_usable: bool,
    pub(super) statement_limit: Duration,
    /// Whether the connection may return to its pool after a rollback.
    pub(super) is_reusable: bool,
    messages: Vec<Message>,
    pub(crate) signals: Vec<String>,
    after_commit: Vec<Box<dyn FnOnce() + Send + Sync>>,
    /// The buckets of this shard, once the transaction has locked them.
    pub(crate) buckets: Option<String>,
}

impl Database {
    /// Begins a transaction.
    pub async fn begin(&self) -> Result<Transaction> {
        let trace = self.trace("BEGIN");
        let transaction = self.begin_untraced().await;
        trace.finish(&transaction);
        transaction.map_err(|error| self.mark(error))
    }

    async fn begin_untraced(&self) -> Result<Transaction> {
        let mut transaction = Transaction {
            database: self.clone(),
            open: Some(Opaque::new(ConnectionGuard::new(
                self.admitted_connection(Access::Write).await?,
            ))),
            is_usable: true,
            statement_limit: STATEMENT_LIMIT,
            is_reusable: true,
            messages: Vec::new(),
            signals: Vec::new(),
            after_commit: Vec::new(),
            buckets: None,
        };

        let begin = match self.dialect() {
            // A transaction that began with a read could not wait for the write lock.
            Dialect::Sqlite => "BEGIN IMMEDIATE",
            Dialect::MySql | Dialect::Postgres => "BEGIN",
        };
        transaction
            .run_untraced(Mode::Direct, begin, Vec::new())
            .await?;
        Ok(transaction)
    }
}

impl Transaction {
    /// Runs a query. Parameters are written as `?`.
    pub async fn query(&mut self, sql: &str, values: Vec<Value>) -> Result<Vec<Row>> {
        Ok(self.run(Mode::Query, sql, values).await?.rows)
    }

    /// Runs a statement. Returns the number of rows that it has matched.
    pub async fn execute(&mut self, sql: &str, values: Vec<Value>) -> Result<u64> {
        Ok(self.run(Mode::Execute, sql, values).await?.changed)
    }

    /// Runs an `INSERT INTO …` for one row, unless a row has the same primary or unique key. Returns
    /// whether it has inserted the row. MySQL shortens values that are too long for their columns
    /// here, so check their lengths first.
    pub async fn insert_new(&mut self, insert: &str, values: Vec<Value>) -> Result<bool> {
        let insert = self.database.dialect().unless_present(insert);
        Ok(self.execute(&insert, values).await? > 0)
    }

    /// Inserts rows with few statements. `table` has the columns too: `items (sku, quantity)`.
    pub async fn insert_rows(&mut self, table: &str, rows: Vec<Vec<Value>>) -> Result<()> {
        let columns = rows.first().map_or(0, Vec::len);
        let row = format!("({})", vec!["?"; columns].join(","));
        let bytes_max = INSERT_BYTES_MAX.min(self.database.statement_bytes_max() / 2);
        let mut rows = rows.into_iter();
        while rows.len() > 0 {
            let mut count = match rows.len() {
                few @ ..=8 => few,
                many => INSERT_ROWS_MAX.min(1 << many.ilog2()),
            };
            let bytes = |rows: &[Vec<Value>]| rows.iter().flatten().map(Value::size).sum::<usize>();
            while count > 1 && bytes(&rows.as_slice()[..count]) > bytes_max {
                count /= 2;
            }
            let list = vec![row.as_str(); count].join(",");
            let values = rows.by_ref().take(count).flatten().collect();
            self.execute(&format!("INSERT INTO {table} VALUES {list}"), values)
                .await?;
        }
        Ok(())
    }

    /// Publishes a message if the transaction commits. It is stored in the outbox, from which the
    /// relay of `catena-queue` sends it. Fails if the message is invalid.
    pub fn publish(&mut self, mut message: Message) -> Result<()> {
        if let Some(span) = Span::current().and_then(|span| span.child(SpanKind::Producer)) {
            message.describe(&span, "publish");
            span.set("peer.service", QUEUE.into());
            message.set_trace(&span);
        }
        message.check()?;
        self.messages.push(message);
        Ok(())
    }

    /// Calls a function if the transaction commits. It is not called if the process ends first.
    pub fn after_commit(&mut self, call: impl FnOnce() + Send + Sync + 'static) {
        self.after_commit.push(Box::new(call));
    }

    /// Commits, and waits until the changes are on disk. After a timeout or a lost connection, the
    /// outcome is unknown.
    pub async fn commit(mut self) -> Result<()> {
        // Now the transaction holds all its locks. So of two transactions that change the same row,
        // the later one gives its messages the greater ids.
        let messages = std::mem::take(&mut self.messages);
        outbox::store(&mut self, messages).await?;
        self.run(Mode::Direct, "COMMIT", Vec::new()).await?;
        if let Some(mut open) = self.open.take() {
            open.is_reusable = true;
        }

        for name in &self.signals {
            self.database.signal(name);
        }

        for call in self.after_commit.drain(..) {
            call();
        }
        Ok(())
    }

    pub(super) fn run<'a>(
        &'a mut self,
        mode: Mode,
        sql: &'a str,
        values: Vec<Value>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let database = self.database.clone();
            let trace = database.trace(sql);
            let outcome = self.run_untraced(mode, sql, values).await;
            trace.finish(&outcome);
            outcome.map_err(|error| database.mark(error))
        })
    }

    async fn run_untraced(
        &mut self,
        mode: Mode,
        sql: &str,
        mut values: Vec<Value>,
    ) -> Result<Outcome> {
        // After some errors, databases roll back by themselves. Further statements would then be
        // committed one by one.
        let open = self.open.as_mut().filter(|_| self.is_usable);
        let open = open
            .ok_or_else(|| Error::internal("an earlier statement of the transaction has failed"))?;
        self.is_usable = false;
        let sql = self.database.translate(sql, &mut values);
        let statement = Statement::new(mode, sql, values);
        let outcome = open.run(statement, self.statement_limit).await;
        let outcome = outcome.inspect_err(|error| self.database.follow_failover(error))?;
        self.is_usable = true;
        Ok(outcome)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        // After a failure, a statement may still be running, so the connection is closed instead.
        let open = self
            .open
            .take()
            .filter(|_| self.is_usable && self.is_reusable);
        if let (Some(open), Ok(runtime)) = (open, Handle::try_current()) {
            runtime.spawn(roll_back(open).boxed());
        }
    }
}

async fn roll_back(mut open: Opaque<ConnectionGuard>) {
    let rollback = Statement::new(Mode::Direct, "ROLLBACK".to_owned(), Vec::new());
    open.is_reusable = open.run(rollback, STATEMENT_LIMIT).await.is_ok();
}
