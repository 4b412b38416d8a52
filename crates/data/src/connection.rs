//! [`Connection`]: a connection to a database of any kind, and the time limit of its statements.

use std::time::{Duration, Instant};

use sqlx::Connection as _;
#[cfg(feature = "database-servers")]
use sqlx::{AssertSqlSafe, MySql, Postgres, pool::PoolConnection};

use super::{Access, sqlite_pool::PooledConnection};

/// A connection that was acquired for one request.
pub enum Connection {
    /// A connection to SQLite.
    Sqlite(PooledConnection),
    /// A connection to MySQL or MariaDB.
    #[cfg(feature = "database-servers")]
    MySql(PoolConnection<MySql>),
    /// A connection to PostgreSQL.
    #[cfg(feature = "database-servers")]
    Postgres(PoolConnection<Postgres>),
}

/// A connection that is closed when it is dropped, unless its work has ended well.
pub(crate) struct ConnectionGuard {
    pub(crate) connection: Connection,
    pub(crate) is_reusable: bool,
}

impl ConnectionGuard {
    pub(crate) fn new(connection: Connection) -> Self {
        Self {
            connection,
            is_reusable: false,
        }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        if !self.is_reusable {
            self.connection.close_on_drop();
        }
    }
}

/// Runs an expression on a connection of any kind, with the statement in the database's syntax.
/// The calling crate must have a feature `database-servers` that enables the one of this crate.
#[doc(hidden)]
#[macro_export]
macro_rules! run_statement {
    ($connection:expr, $statement:expr, |$sql:ident, $executor:ident| $run:expr) => {
        match $connection {
            $crate::Connection::Sqlite(connection) => {
                let ($sql, $executor) = ($statement.numbered, connection.start_statement());
                let result = $run.await;
                if result.is_ok() {
                    connection.finish_statement();
                }
                result
            }
            #[cfg(feature = "database-servers")]
            $crate::Connection::MySql(connection) => {
                let ($sql, $executor) = ($statement.positional, &mut **connection);
                $run.await
            }
            #[cfg(feature = "database-servers")]
            $crate::Connection::Postgres(connection) => {
                let ($sql, $executor) = ($statement.numbered, &mut **connection);
                $run.await
            }
        }
    };
}

/// A statement in both syntaxes for parameters. They are bound in the same order.
#[derive(Clone, Copy, Debug)]
pub struct Statement {
    /// With `$1`, for SQLite and PostgreSQL.
    pub numbered: &'static str,
    /// With `?`, for MySQL and MariaDB.
    pub positional: &'static str,
}

impl Statement {
    /// A statement without parameters that all databases understand.
    pub(crate) const fn portable(sql: &'static str) -> Self {
        Self {
            numbered: sql,
            positional: sql,
        }
    }
}

impl Connection {
    /// Sets the time limit of the following statements.
    pub(super) async fn limit(
        &mut self,
        access: Access,
        deadline: Instant,
        remaining: Duration,
    ) -> sqlx::Result<()> {
        match self {
            Self::Sqlite(connection) => {
                connection.set_deadline(deadline);
                if access == Access::Write {
                    connection.set_lock_wait(remaining).await?;
                }
                Ok(())
            }
            #[cfg(feature = "database-servers")]
            Self::MySql(connection) => {
                let statement = crate::sql::mysql_time_limit(remaining);
                sqlx::raw_sql(AssertSqlSafe(statement))
                    .execute(&mut **connection)
                    .await
                    .map(drop)
            }
            #[cfg(feature = "database-servers")]
            Self::Postgres(connection) => {
                let statement = format!("SET statement_timeout = {}", remaining.as_millis().max(1));
                sqlx::raw_sql(AssertSqlSafe(statement))
                    .execute(&mut **connection)
                    .await
                    .map(drop)
            }
        }
    }

    /// Closes the connection when it is dropped, instead of returning it to its pool.
    fn close_on_drop(&mut self) {
        match self {
            Self::Sqlite(connection) => connection.discard(),
            #[cfg(feature = "database-servers")]
            Self::MySql(connection) => connection.close_on_drop(),
            #[cfg(feature = "database-servers")]
            Self::Postgres(connection) => connection.close_on_drop(),
        }
    }

    pub(super) async fn ping(&mut self) -> sqlx::Result<()> {
        match self {
            Self::Sqlite(connection) => {
                connection.start_statement().ping().await?;
                connection.finish_statement();
                Ok(())
            }
            #[cfg(feature = "database-servers")]
            Self::MySql(connection) => connection.ping().await,
            #[cfg(feature = "database-servers")]
            Self::Postgres(connection) => connection.ping().await,
        }
    }
}
