//! [`Connection`]: a connection to a database of any kind, and the time limit of its statements.

use std::time::Duration;

#[cfg(feature = "database-servers")]
use sqlx::{AssertSqlSafe, MySql, Postgres, pool::PoolConnection};

use super::{sql::Journal, sqlite::PooledConnection};

/// A connection that was acquired for one request.
pub(crate) enum Connection {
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
    pub(crate) journal: Journal,
}

impl ConnectionGuard {
    pub(crate) fn new(connection: Connection) -> Self {
        Self {
            connection,
            is_reusable: false,
            journal: Journal::default(),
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

impl Connection {
    /// Sets the time limit of the following statements on a server.
    #[cfg_attr(
        not(feature = "database-servers"),
        expect(
            unused_variables,
            reason = "SQLite gets the deadline with each statement"
        )
    )]
    pub(super) async fn limit(&mut self, remaining: Duration) -> sqlx::Result<()> {
        match self {
            Self::Sqlite(_) => Ok(()),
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
}
