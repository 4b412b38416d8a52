//! [`OpenConnection`]: the blocking calls of SQLite.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use rusqlite::{
    Batch, Connection,
    fallible_iterator::FallibleIterator,
    ffi::SQLITE_BUSY,
    types::{ToSqlOutput, ValueRef},
};

use super::Location;
use crate::{
    Row, Value,
    pools::STATEMENT_LIMIT,
    sql::{Mode, Outcome, Statement},
};

/// Instructions of SQLite's virtual machine between two checks of the deadline: a few microseconds.
const PROGRESS_INTERVAL: i32 = 1000;

/// How long SQLite waits for its write lock, before the statement is repeated. SQLite's own pauses
/// grow to 100 ms, so the writer that has waited longest would be the last to get the lock.
const LOCK_WAIT: Duration = Duration::from_millis(3);

/// The prepared statements that a connection keeps.
const STATEMENTS_MAX: usize = 100;

/// A WAL file that has grown during a long read is cut back to 8 MiB. On macOS, only `fullfsync`
/// flushes the cache of the drive; other systems ignore it.
const SETTINGS: &str =
    "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON;
    PRAGMA journal_size_limit = 8388608; PRAGMA fullfsync = ON";

thread_local! {
    /// When the statement that this thread runs is interrupted.
    static DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
}

pub(super) struct OpenConnection(Connection);

impl OpenConnection {
    pub(super) fn connect(location: &Location) -> rusqlite::Result<Self> {
        let mut connection = Connection::open_with_flags(&location.name, location.flags)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
        connection.busy_timeout(STATEMENT_LIMIT)?;
        connection.execute_batch(SETTINGS)?;
        let is_late = || DEADLINE.get().is_some_and(|it| Instant::now() >= it);
        connection.progress_handler(PROGRESS_INTERVAL, Some(is_late))?;
        Ok(Self(connection))
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        !self.0.is_autocommit()
    }

    pub(super) fn run(
        &self,
        statement: &Statement,
        deadline: Instant,
    ) -> rusqlite::Result<Outcome> {
        DEADLINE.set(Some(deadline));
        let mut outcome = Outcome::default();
        // SQL with several statements is not repeated: an early one may have committed before a later one finds the lock taken.
        if statement.sql.contains(';') {
            self.0
                .busy_timeout(deadline.saturating_duration_since(Instant::now()))?;
            let (mut batch, mut used) = (Batch::new(&self.0, &statement.sql), 0);
            while let Some(mut prepared) = batch.next()? {
                bind(&mut prepared, &statement.values, &mut used)?;
                self.step(&mut prepared, statement.mode, &mut outcome)?;
            }
            return Ok(outcome);
        }

        self.0.busy_timeout(LOCK_WAIT)?;
        loop {
            let attempt = self
                .0
                .prepare_cached(&statement.sql)
                .and_then(|mut prepared| {
                    bind(&mut prepared, &statement.values, &mut 0)?;
                    self.step(&mut prepared, statement.mode, &mut outcome)
                });

            match attempt {
                Err(error) if is_locked(&error) && Instant::now() < deadline => {
                    outcome.rows.clear()
                }
                result => return result.map(|()| outcome),
            }
        }
    }

    /// Runs to the end, because SQLite returns the rows of a write before its commit, which may fail.
    fn step(
        &self,
        prepared: &mut rusqlite::Statement<'_>,
        mode: Mode,
        outcome: &mut Outcome,
    ) -> rusqlite::Result<()> {
        let writes = !prepared.readonly();
        let mut rows = prepared.raw_query();
        while let Some(row) = rows.next()? {
            if mode == Mode::Query {
                let columns = (0..row.as_ref().column_count()).map(|at| row.get_ref(at).map(read));
                outcome
                    .rows
                    .push(Row::of_values(columns.collect::<Result<_, _>>()?));
            }
        }
        outcome.changed += if writes { self.0.changes() } else { 0 };
        Ok(())
    }
}

/// Whether a statement has had no effect, because another connection has the write lock or recovers the WAL.
fn is_locked(error: &rusqlite::Error) -> bool {
    let code = error.sqlite_error().map(|it| it.extended_code);
    matches!(
        code,
        Some(SQLITE_BUSY | rusqlite::ffi::SQLITE_BUSY_RECOVERY)
    )
}

/// `used` counts the values that `?` has taken. `?2` and `$2` are the second value.
fn bind(
    prepared: &mut rusqlite::Statement<'_>,
    values: &[Value],
    used: &mut usize,
) -> rusqlite::Result<()> {
    for parameter in 1..=prepared.parameter_count() {
        let number = match prepared.parameter_name(parameter) {
            Some(name) => {
                let number = name.strip_prefix(['?', '$']).and_then(|it| it.parse().ok());
                number.ok_or_else(|| rusqlite::Error::InvalidParameterName(name.to_owned()))?
            }
            None => {
                *used += 1;
                *used
            }
        };

        let value = match values.get(number.wrapping_sub(1)) {
            Some(Value::Integer(Some(value))) => ValueRef::Integer(*value),
            Some(Value::Real(Some(value))) => ValueRef::Real(*value),
            Some(Value::Text(Some(value))) => ValueRef::Text(value.as_bytes()),
            Some(Value::Bytes(Some(value))) => ValueRef::Blob(value),
            Some(_) | None => ValueRef::Null,
        };
        prepared.raw_bind_parameter(parameter, ToSqlOutput::Borrowed(value))?;
    }
    Ok(())
}

fn read(column: ValueRef<'_>) -> Option<Value> {
    Some(match column {
        ValueRef::Null => return None,
        ValueRef::Integer(value) => value.into(),
        ValueRef::Real(value) => value.into(),
        ValueRef::Text(bytes) => str::from_utf8(bytes).map_or_else(|_| bytes.into(), Value::from),
        ValueRef::Blob(bytes) => bytes.into(),
    })
}
