//! Opens the pool of a server.
//!
//! The first connection is opened without the pool, which would report most failures as a timeout.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt;
use sqlx::{
    ConnectOptions, Connection, Row,
    mysql::{MySqlConnectOptions, MySqlPoolOptions, MySqlSslMode},
    pool::PoolOptions,
    postgres::{PgConnectOptions, PgPoolOptions, PgSslMode},
    raw_sql,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    acquire::Acquirer,
    settings,
    target::Target,
    tunnel::Tunnel,
    url::{MYSQL, POSTGRES, ServerUrl},
};
use crate::{
    OpenError,
    error::accepts_no_connection,
    open::CONNECTIONS_MAX,
    pools::{ACQUIRE_TIMEOUT, IDLE_LIMIT, Pools, START_TIMEOUT, STATEMENT_LIMIT},
};

/// Pause before a connection is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

const READ_TOKEN: &str = "SELECT token FROM catena_identity";

/// What the connections to one server share.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) is_sharding_proxy: bool,
    /// The size of the longest statement that the server accepts.
    pub(crate) packet_bytes_max: usize,
    /// The token in the table `catena_identity`, once it is known. New connections check it,
    /// because another database can appear at the same address.
    pub(crate) token: OnceLock<String>,
    pub(crate) acquirer: Acquirer,
    _tunnel: Tunnel,
}

impl Server {
    fn new(tunnel: Tunnel) -> Self {
        Self {
            is_sharding_proxy: false,
            packet_bytes_max: usize::MAX,
            token: OnceLock::new(),
            acquirer: Acquirer::default(),
            _tunnel: tunnel,
        }
    }
}

fn check_token(found: &str, expected: &str) -> sqlx::Result<()> {
    let text = "the server now has another database than at the start of this instance: restore \
                the database, or restart the instance";
    match found == expected {
        true => Ok(()),
        false => Err(sqlx::Error::Configuration(text.into())),
    }
}

/// The pool uses the long timeout for start-up. Requests apply their own, shorter `ACQUIRE_TIMEOUT`.
fn pool<DB: sqlx::Database>(
    options: PoolOptions<DB>,
    url: &ServerUrl,
) -> Result<PoolOptions<DB>, OpenError> {
    let size = url
        .get("pool_max_conns")
        .map_or(Ok(CONNECTIONS_MAX), str::parse);
    // A task that holds one connection can need a second one.
    let size = size.ok().filter(|size| (2..=1000).contains(size));
    let size = size.ok_or_else(|| {
        OpenError::configuration("pool_max_conns must be a whole number from 2 to 1000")
    })?;
    Ok(options.max_connections(size).acquire_timeout(START_TIMEOUT))
}

pub(crate) async fn open_mysql(url: &str) -> Result<Pools, OpenError> {
    let url = ServerUrl::parse(url, MYSQL)?;
    let options = MySqlConnectOptions::from_url(&url.url)?.disable_statement_logging();
    let tunnel = Tunnel::start(Target::mysql(&url, &options)?, "").map_err(sqlx::Error::Io)?;
    let options = options
        .socket(&tunnel.socket.prefix)
        .ssl_mode(MySqlSslMode::Disabled);
    let mut first = connect(&options, &url, 1).await?;

    let mut server = Server::new(tunnel);
    let version = raw_sql("SELECT VERSION()").fetch_one(&mut first);
    let version: String = version.await?.try_get(0)?;
    server.is_sharding_proxy = version.contains("ShardingSphere");
    settings::set_mysql(&mut first, server.is_sharding_proxy).await?;
    if !server.is_sharding_proxy {
        server.packet_bytes_max = settings::check_mysql(&mut first).await?;
    }
    first.close().await?;

    let server = Arc::new(server);
    let shared = server.clone();
    let (is_proxy, is_mariadb) = (server.is_sharding_proxy, version.contains("MariaDB"));
    let prepared = MySqlPoolOptions::new().after_connect(move |connection, _| {
        let server = shared.clone();
        async move {
            settings::set_mysql(connection, is_proxy).await?;
            if !is_proxy {
                settings::follow_read_only(connection, is_mariadb).await?;
            }
            let Some(token) = server.token.get() else {
                return Ok(());
            };
            let row = raw_sql(READ_TOKEN).fetch_one(connection).await?;
            check_token(row.try_get_unchecked(0)?, token)
        }
        .boxed()
    });

    // This statement takes the place of the pool's ping.
    let prepared = prepared
        .test_before_acquire(is_proxy)
        .before_acquire(move |connection, _| {
            async move {
                if !is_proxy {
                    settings::follow_read_only(connection, is_mariadb).await?;
                }
                Ok(true)
            }
            .boxed()
        });

    // The pool closes idle connections before the server does. It looks for them at this interval.
    let prepared = prepared.idle_timeout(IDLE_LIMIT * 2 / 5);
    Ok(Pools::MySql(
        pool(prepared, &url)?.connect_lazy_with(options),
        server,
    ))
}

pub(crate) async fn open_postgres(url: &str) -> Result<Pools, OpenError> {
    let url = ServerUrl::parse(url, POSTGRES)?;
    let options = PgConnectOptions::from_url(&url.url)?.disable_statement_logging();
    let target = Target::postgres(&url, &options)?;
    let (hosts, suffix) = (
        target.addresses.len(),
        format!("/.s.PGSQL.{}", options.get_port()),
    );
    let tunnel = Tunnel::start(target, &suffix).map_err(sqlx::Error::Io)?;

    // PgBouncer refuses `extra_float_digits`. It has no effect on results in binary format.
    let options = options
        .socket(&tunnel.socket.prefix)
        .ssl_mode(PgSslMode::Disable)
        .extra_float_digits(None);
    let mut first = connect(&options, &url, hosts).await?;
    settings::check_postgres(&mut first).await?;

    // A server or a pooler that has no second session for this user shares none either.
    let check = async {
        let Ok(mut second) = options.connect().await else {
            return Ok(());
        };
        settings::check_own_sessions(&mut first, &mut second).await?;
        second.close().await.map_err(OpenError::from)
    };
    timeout(STATEMENT_LIMIT, check).await.unwrap_or(Ok(()))?;
    first.close().await?;

    let server = Arc::new(Server::new(tunnel));
    let shared = server.clone();
    let prepared = PgPoolOptions::new().after_connect(move |connection, _| {
        let server = shared.clone();
        async move {
            settings::set_postgres(connection).await?;
            let Some(token) = server.token.get() else {
                return Ok(());
            };
            let row = raw_sql(READ_TOKEN).fetch_one(connection).await?;
            check_token(row.try_get_unchecked(0)?, token)
        }
        .boxed()
    });

    Ok(Pools::Postgres(
        pool(prepared, &url)?.connect_lazy_with(options),
        server,
    ))
}

/// Opens one connection. Each attempt goes to the next of the URL's `hosts`. A server that is
/// starting gets a second to accept the connection.
async fn connect<O>(options: &O, url: &ServerUrl, hosts: usize) -> Result<O::Connection, OpenError>
where
    O: ConnectOptions<Connection: Sized>,
{
    let (retries_end, mut attempts) = (Instant::now() + ACQUIRE_TIMEOUT, 0);
    let cause = loop {
        let result = timeout(START_TIMEOUT, options.connect()).await;
        attempts += 1;
        let may_retry = attempts < hosts || Instant::now() < retries_end;
        match result {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) if may_retry && accepts_no_connection(&error) => {}
            Ok(Err(sqlx::Error::Database(error))) => break error.message().to_owned(),
            Ok(Err(sqlx::Error::Io(error))) => break error.to_string(),
            Ok(Err(error)) => break error.to_string(),
            Err(_elapsed) => break format!("no answer within {START_TIMEOUT:?}"),
        }
        sleep(RETRY_PAUSE).await;
    };

    let text = format!("cannot connect to {}: {cause}", url.address());
    Err(sqlx::Error::Configuration(Box::new(std::io::Error::other(text))).into())
}
