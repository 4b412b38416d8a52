//! Opens databases that run as servers: MySQL, MariaDB and PostgreSQL.
//!
//! The first connection is opened without the pool, which would report most failures as a timeout.

use std::{io::ErrorKind, time::Duration};

use sqlx::{
    AssertSqlSafe, ConnectOptions, Connection, Row,
    mysql::{MySqlConnectOptions, MySqlPoolOptions, MySqlSslMode},
    pool::PoolOptions,
    postgres::{PgConnectOptions, PgPoolOptions, PgSslMode},
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    OpenError,
    open::{CONNECTIONS_MAX, UnusedParameters},
    pools::{ACQUIRE_TIMEOUT, IDLE_LIMIT, LOCK_LIMIT, Pools, START_TIMEOUT, STATEMENT_LIMIT},
    server_url::{self, ServerUrl},
    sql::mysql_time_limit,
};

/// Pause before a connection is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The pool uses the long timeout for start-up. Requests apply their own, shorter `ACQUIRE_TIMEOUT`.
fn pool<DB: sqlx::Database>(options: PoolOptions<DB>) -> PoolOptions<DB> {
    options
        .max_connections(CONNECTIONS_MAX)
        .acquire_timeout(START_TIMEOUT)
}

pub(super) async fn open_mysql(url: &str, unused: UnusedParameters) -> Result<Pools, OpenError> {
    let url = ServerUrl::parse(url, server_url::MYSQL, unused)?;
    let options = MySqlConnectOptions::from_url(&url.url)?.disable_statement_logging();
    url.check_certificates(matches!(
        options.get_ssl_mode(),
        MySqlSslMode::VerifyCa | MySqlSslMode::VerifyIdentity
    ))?;
    let mut first = connect(&options, &url).await?;
    let version = sqlx::raw_sql("SELECT VERSION()")
        .fetch_one(&mut first)
        .await?;
    let is_sharding_proxy = version.try_get::<&str, _>(0)?.contains("ShardingSphere");
    first.close().await?;
    let prepared = MySqlPoolOptions::new().after_connect(|connection, _| {
        Box::pin(async {
            // The default level locks the gaps between rows, which causes deadlocks of inserts.
            let isolation = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
            sqlx::raw_sql(isolation).execute(&mut *connection).await?;
            let limit = AssertSqlSafe(mysql_time_limit(STATEMENT_LIMIT));
            sqlx::raw_sql(limit).execute(connection).await.map(drop)
        })
    });
    // The pool closes idle connections before the server does. It looks for them at this interval.
    let prepared = prepared.idle_timeout(IDLE_LIMIT * 2 / 5);
    let pool = pool(prepared).connect_with(options).await?;
    Ok(Pools::MySql {
        pool,
        is_sharding_proxy,
    })
}

pub(super) async fn open_postgres(url: &str, unused: UnusedParameters) -> Result<Pools, OpenError> {
    let url = ServerUrl::parse(url, server_url::POSTGRES, unused)?;
    let options = PgConnectOptions::from_url(&url.url)?.disable_statement_logging();
    url.check_certificates(matches!(
        options.get_ssl_mode(),
        PgSslMode::VerifyCa | PgSslMode::VerifyFull
    ))?;
    connect(&options, &url).await?.close().await?;
    let prepared = PgPoolOptions::new().after_connect(|connection, _| {
        let limit = format!(
            "SET statement_timeout = {}; SET lock_timeout = {}; SET idle_in_transaction_session_timeout = {}",
            STATEMENT_LIMIT.as_millis(), LOCK_LIMIT.as_millis(), IDLE_LIMIT.as_millis());
        Box::pin(async {
            sqlx::raw_sql(AssertSqlSafe(limit))
                .execute(connection)
                .await
                .map(drop)
        })
    });
    Ok(Pools::Postgres(pool(prepared).connect_with(options).await?))
}

/// Opens one connection. A server that is starting gets a second to accept it.
async fn connect<O>(options: &O, url: &ServerUrl) -> Result<O::Connection, OpenError>
where
    O: ConnectOptions<Connection: Sized>,
{
    let retries_end = Instant::now() + ACQUIRE_TIMEOUT;
    let cause = loop {
        match timeout(START_TIMEOUT, options.connect()).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) if is_starting(&error) && Instant::now() < retries_end => {}
            Ok(Err(sqlx::Error::Database(error))) => break error.message().to_owned(),
            Ok(Err(sqlx::Error::Io(error))) => break error.to_string(),
            Ok(Err(error)) => break error.to_string(),
            Err(_elapsed) => break format!("no answer within {START_TIMEOUT:?}"),
        }
        sleep(RETRY_PAUSE).await;
    };
    let advice = match cause.contains("UnknownIssuer") {
        true => "; set ssl-ca to the certificate of the authority that has signed it",
        false => "",
    };
    let text = format!("cannot connect to {}: {cause}{advice}", url.address());
    Err(OpenError::configuration(text))
}

fn is_starting(error: &sqlx::Error) -> bool {
    match error {
        sqlx::Error::Io(error) => error.kind() == ErrorKind::ConnectionRefused,
        sqlx::Error::Database(error) => error.is_transient_in_connect_phase(),
        _ => false,
    }
}
