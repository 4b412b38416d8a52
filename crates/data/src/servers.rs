//! Opens databases that run as servers: MySQL, MariaDB and PostgreSQL.

use std::{str::FromStr, time::Duration};

use sqlx::{
    AssertSqlSafe, ConnectOptions,
    mysql::{MySqlConnectOptions, MySqlPoolOptions},
    pool::PoolOptions,
    postgres::{PgConnectOptions, PgPoolOptions},
};

use super::{
    OpenError,
    open::{CONNECTIONS_MAX, MIGRATION_ATTEMPTS, Migrations, migrator},
    pools::{ACQUIRE_TIMEOUT, Pools, STATEMENT_LIMIT},
};

/// Pause before a migration of MariaDB is tried again, in which another process can finish it.
const MIGRATION_PAUSE: Duration = Duration::from_millis(250);

fn pool<DB: sqlx::Database>(options: PoolOptions<DB>) -> PoolOptions<DB> {
    options
        .max_connections(CONNECTIONS_MAX)
        .acquire_timeout(ACQUIRE_TIMEOUT)
}

pub(super) async fn open_mysql(url: &str, migrations: Migrations) -> Result<Pools, OpenError> {
    let options = MySqlConnectOptions::from_str(url)?.disable_statement_logging();
    let prepared = MySqlPoolOptions::new().after_connect(|connection, _| {
        Box::pin(async {
            // The default level locks the gaps between rows, which causes deadlocks of inserts.
            let isolation = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
            sqlx::raw_sql(isolation).execute(&mut *connection).await?;
            let limit = AssertSqlSafe(mysql_time_limit(STATEMENT_LIMIT));
            sqlx::raw_sql(limit).execute(connection).await.map(drop)
        })
    });
    let pool = pool(prepared).connect_with(options).await?;
    let migrator = migrator(migrations);
    let mut attempt = 1;
    while !migrations.is_empty()
        && let Err(error) = migrator.run(&pool).await
    {
        if attempt == MIGRATION_ATTEMPTS {
            return Err(error.into());
        }
        attempt += 1;
        tokio::time::sleep(MIGRATION_PAUSE).await;
    }
    Ok(Pools::MySql(pool))
}

pub(super) async fn open_postgres(url: &str, migrations: Migrations) -> Result<Pools, OpenError> {
    let options = PgConnectOptions::from_str(url)?.disable_statement_logging();
    let prepared = PgPoolOptions::new().after_connect(|connection, _| {
        let limit = format!("SET statement_timeout = {}", STATEMENT_LIMIT.as_millis());
        Box::pin(async {
            sqlx::raw_sql(AssertSqlSafe(limit))
                .execute(connection)
                .await
                .map(drop)
        })
    });
    let pool = pool(prepared).connect_with(options).await?;
    if !migrations.is_empty() {
        migrator(migrations).run(&pool).await?;
    }
    Ok(Pools::Postgres(pool))
}

/// The statement that limits the time of later statements. MariaDB executes only the first comment,
/// and MySQL only the second. MySQL limits only queries, and waits for locks.
pub(super) fn mysql_time_limit(limit: Duration) -> String {
    let ms = limit.as_millis().max(1);
    format!(
        "SET /*M! max_statement_time = {:.3}, */ /*!80000 max_execution_time = {ms}, */ innodb_lock_wait_timeout = {}",
        ms as f64 / 1000.0,
        ms.div_ceil(1000)
    )
}
