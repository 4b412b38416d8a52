//! The errors of databases, as clients see them.

use std::time::Duration;

use catena_middleware::error::{Error, Reason, reasons};

/// No connection became available within a second: all are in use, or the database accepts no new
/// ones. Or the server has reached another limit, such as that of its memory.
pub static DB_POOL_EXHAUSTED: Reason = Reason::new(
    503,
    "DB_POOL_EXHAUSTED",
    "没有可用的数据库连接",
    "no database connection is available",
);

/// The database cannot be reached.
pub static DB_UNAVAILABLE: Reason = Reason::new(
    503,
    "DB_UNAVAILABLE",
    "数据库不可用",
    "the database is unavailable",
);

/// The disk of the database is full or fails, or the database is read-only.
pub static DB_NOT_WRITABLE: Reason = Reason::new(
    503,
    "DB_NOT_WRITABLE",
    "数据库已满或只读",
    "the database is full or read-only",
);

/// A transaction did not get a lock, or has lost a deadlock and could not be repeated with the same
/// results. The caller can repeat it.
pub static DB_BUSY: Reason = Reason::new(503, "DB_BUSY", "数据库繁忙", "the database is busy");

/// `Retry-After` of these errors.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The codes with which databases report that a statement has timed out: SQLite interrupted it (9)
/// or did not get the lock (5, 517), PostgreSQL `query_canceled` and `lock_not_available`,
/// MariaDB `ER_STATEMENT_TIMEOUT`.
const TIMEOUT_CODES: [&str; 6] = ["9", "5", "517", "57014", "55P03", "70100"];

/// The first characters of the codes with which servers end statements when they shut down:
/// PostgreSQL `admin_shutdown`, MariaDB `ER_SERVER_SHUTDOWN`.
const SHUTDOWN_CODES: [&str; 2] = ["57P", "08"];

/// The SQLSTATE of a connection that the server's machine has refused, or that another host may accept.
#[cfg(feature = "database-servers")]
pub(crate) const CONNECTION_REFUSED: &str = "08001";

/// MySQL's numbers for too many connections: of the server, of each user, and of one account.
const MYSQL_CONNECTION_LIMITS: [u16; 3] = [1040, 1203, 1226];

/// MySQL's numbers for too little memory, and for too many threads, locks, prepared statements or
/// transactions.
const MYSQL_OTHER_LIMITS: [u16; 7] = [1037, 1038, 1041, 1135, 1206, 1461, 1637];

/// Converts an error of the database. The client does not get the database's own message, which is
/// only logged.
pub(crate) fn database_error(error: sqlx::Error) -> Error {
    let reason = match &error {
        sqlx::Error::PoolTimedOut => &DB_POOL_EXHAUSTED,
        error if is_at_limit(error) => &DB_POOL_EXHAUSTED,
        error if is_deadlock(error) => &DB_BUSY,
        // The server has ended the connection: on request, or because it was idle.
        error
            if matches!(mysql_number(error), Some(1927 | 4031)) || has_state(error, &["25P03"]) =>
        {
            &DB_UNAVAILABLE
        }
        sqlx::Error::Io(_)
        | sqlx::Error::Tls(_)
        | sqlx::Error::PoolClosed
        | sqlx::Error::WorkerCrashed => &DB_UNAVAILABLE,
        sqlx::Error::Database(database) => {
            let code = database.code().unwrap_or_default();
            if TIMEOUT_CODES.contains(&&*code) {
                return Error::of(&reasons::DEADLINE_EXCEEDED).with_source(error);
            }

            match (&*code, sqlite_code(&error), mysql_number(&error)) {
                // MySQL's `max_execution_time` and `innodb_lock_wait_timeout`.
                (_, _, Some(3024 | 1205)) => {
                    return Error::of(&reasons::DEADLINE_EXCEEDED).with_source(error);
                }
                // Read-only, an error of the disk, or a full disk.
                ("25006" | "53100", None, _)
                | (_, Some(8 | 10 | 13), _)
                | (_, _, Some(1021 | 1030 | 1114 | 1290 | 1665 | 1836)) => &DB_NOT_WRITABLE,
                _ if SHUTDOWN_CODES.iter().any(|begin| code.starts_with(begin)) => &DB_UNAVAILABLE,
                _ => return Error::internal(error),
            }
        }
        _ => return Error::internal(error),
    };

    Error::of(reason)
        .with_retry_after(RETRY_AFTER)
        .with_source(error)
}

/// Converts the error of a server that gives no connection. No request is to blame for it.
#[cfg(feature = "database-servers")]
pub(crate) fn connection_error(error: sqlx::Error) -> Error {
    let is_full = matches!(error, sqlx::Error::PoolTimedOut) || accepts_no_connection(&error);
    let reason = match is_full {
        true => &DB_POOL_EXHAUSTED,
        false => &DB_UNAVAILABLE,
    };
    Error::of(reason)
        .with_retry_after(RETRY_AFTER)
        .with_source(error)
}

/// Whether a server has refused a connection that it may accept soon.
#[cfg(feature = "database-servers")]
pub(crate) fn accepts_no_connection(error: &sqlx::Error) -> bool {
    has_state(error, &[CONNECTION_REFUSED])
        || mysql_number(error).is_some_and(|number| MYSQL_CONNECTION_LIMITS.contains(&number))
}

fn is_at_limit(error: &sqlx::Error) -> bool {
    let is_limit =
        |number| MYSQL_CONNECTION_LIMITS.contains(&number) || MYSQL_OTHER_LIMITS.contains(&number);
    // PostgreSQL's class `insufficient_resources`, apart from a full disk.
    mysql_number(error).is_some_and(is_limit)
        || has_state(error, &["53000", "53200", "53300", "53400"])
}

/// Whether the server has rolled a transaction back, to end a deadlock or a conflict in its cluster.
pub(crate) fn is_deadlock(error: &sqlx::Error) -> bool {
    has_state(error, &["40001", "40P01"]) || mysql_number(error) == Some(3101)
}

fn has_state(error: &sqlx::Error, states: &[&str]) -> bool {
    let state = error.as_database_error().and_then(|error| error.code());
    state.is_some_and(|state| states.contains(&&*state))
}

/// Like [`database_error`], for a statement whose wait for a lock is not limited by a deadline.
pub(crate) fn statement_error(error: sqlx::Error) -> Error {
    match (
        sqlite_code(&error),
        mysql_number(&error),
        has_state(&error, &["55P03"]),
    ) {
        (Some(5), _, _) | (_, Some(1205), _) | (_, _, true) => Error::of(&DB_BUSY)
            .with_retry_after(RETRY_AFTER)
            .with_source(error),
        _ => database_error(error),
    }
}

/// Whether an error comes from the state of a database, and not from the work that has failed. The
/// same work can then succeed later.
pub fn is_transient(error: &Error) -> bool {
    let reasons = [
        &DB_POOL_EXHAUSTED,
        &DB_UNAVAILABLE,
        &DB_NOT_WRITABLE,
        &DB_BUSY,
        &crate::BUCKET_MOVING,
    ];
    reasons.iter().any(|reason| error.is(reason))
}

/// Whether a write has failed because another row has the same unique key.
pub fn is_duplicate(error: &Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(sqlx::Error::Database(cause)) if cause.is_unique_violation())
}

/// Whether MySQL has refused a change of the schema because it has been made: a table, column or
/// index exists already, or does not exist any more.
pub(crate) fn is_already_defined(error: &Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref());
    matches!(
        cause.and_then(mysql_number),
        Some(1050 | 1051 | 1060 | 1061 | 1091)
    )
}

/// Whether a statement has had no effect, because another connection has SQLite's write lock.
pub(crate) fn is_locked(error: &sqlx::Error) -> bool {
    let code = error.as_database_error().and_then(|error| error.code());
    code.is_some_and(|code| code == "5")
}

/// SQLite's primary result code.
fn sqlite_code(error: &sqlx::Error) -> Option<i32> {
    let error = error.as_database_error()?;
    Some(error.try_downcast_ref::<crate::sqlite::SqliteError>()?.code & 0xff)
}

#[cfg(feature = "database-servers")]
fn mysql_number(error: &sqlx::Error) -> Option<u16> {
    let error = error.as_database_error()?.try_downcast_ref();
    error.map(sqlx::mysql::MySqlDatabaseError::number)
}

#[cfg(not(feature = "database-servers"))]
fn mysql_number(_error: &sqlx::Error) -> Option<u16> {
    None
}

/// Converts an error of the store, when it is used as a database.
pub(crate) fn store_error(error: catena_client::Error) -> Error {
    match error {
        catena_client::Error::Deadline => Error::of(&reasons::DEADLINE_EXCEEDED),
        _ => unavailable().with_source(error),
    }
}

pub(crate) fn unavailable() -> Error {
    Error::of(&DB_UNAVAILABLE).with_retry_after(RETRY_AFTER)
}

#[cfg(test)]
mod tests {
    use std::{borrow::Cow, error::Error as StdError, fmt};

    use sqlx::error::{DatabaseError, ErrorKind};

    use super::*;

    /// An error of a database with this code.
    #[derive(Debug)]
    struct CodedError(&'static str);

    impl fmt::Display for CodedError {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.0)
        }
    }

    impl StdError for CodedError {}

    impl DatabaseError for CodedError {
        fn message(&self) -> &str {
            self.0
        }

        fn code(&self) -> Option<Cow<'_, str>> {
            Some(self.0.into())
        }

        fn as_error(&self) -> &(dyn StdError + Send + Sync + 'static) {
            self
        }

        fn as_error_mut(&mut self) -> &mut (dyn StdError + Send + Sync + 'static) {
            self
        }

        fn into_error(self: Box<Self>) -> Box<dyn StdError + Send + Sync + 'static> {
            self
        }

        fn kind(&self) -> ErrorKind {
            ErrorKind::Other
        }
    }

    #[test]
    fn clients_can_repeat_a_request_that_a_shutdown_has_interrupted() {
        for (code, reason) in [
            ("57P01", "DB_UNAVAILABLE"),
            ("08S01", "DB_UNAVAILABLE"),
            ("57014", "DEADLINE_EXCEEDED"),
            ("55P03", "DB_BUSY"),
            ("53100", "DB_NOT_WRITABLE"),
            ("53200", "DB_POOL_EXHAUSTED"),
            ("40P01", "DB_BUSY"),
            ("42601", "INTERNAL"),
        ] {
            let error = statement_error(sqlx::Error::Database(Box::new(CodedError(code))));
            assert_eq!(error.reason(), reason, "{code}");
        }
    }
}
