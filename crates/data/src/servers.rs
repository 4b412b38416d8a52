//! Opens databases that run as servers: MariaDB and PostgreSQL.

use std::{str::FromStr, time::Duration};

use sqlx::{
    ConnectOptions,
    mysql::{MySqlConnectOptions, MySqlPoolOptions},
    pool::PoolOptions,
    postgres::{PgConnectOptions, PgPoolOptions},
};

use super::{
    OpenError,
    open::{CONNECTIONS_MAX, MIGRATION_ATTEMPTS, Migrations, migrator},
    pools::{ACQUIRE_TIMEOUT, Pools},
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
    let pool = pool(MySqlPoolOptions::new()).connect_with(options).await?;
    // Every request sets this variable, which MySQL does not have.
    let probe = sqlx::raw_sql("SET max_statement_time = 0");
    if let Err(sqlx::Error::Database(error)) = probe.execute(&pool).await {
        let text = format!("the server must be MariaDB, and not MySQL: {error}");
        return Err(OpenError::configuration(text));
    }
    let migrator = migrator(migrations);
    let mut attempt = 1;
    while let Err(error) = migrator.run(&pool).await {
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
    let pool = pool(PgPoolOptions::new()).connect_with(options).await?;
    migrator(migrations).run(&pool).await?;
    Ok(Pools::Postgres(pool))
}
