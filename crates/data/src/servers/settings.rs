//! The settings that the statements of this crate rely on. Administrators change the defaults of
//! servers, so each connection sets its own. Settings of the whole server are checked at the start.

use sqlx::{AssertSqlSafe, MySqlConnection, PgConnection, Row, raw_sql};

use crate::{
    OpenError,
    pools::{IDLE_LIMIT, LOCK_LIMIT, STATEMENT_LIMIT},
    sql::mysql_time_limit,
};

/// - Without `autocommit`, or with another `completion_type`, single statements are not committed.
/// - Other SQL modes cut values silently, or store `''` as `NULL`. The two modes that change the
///   meaning of quotes are kept, because the SQL of a service may be written for them.
/// - The `sql_…` settings refuse statements or omit rows.
const MYSQL: &str = "SET autocommit = 1, completion_type = 0, default_storage_engine = InnoDB,
    sql_mode = CONCAT_WS(',', 'STRICT_ALL_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION,PIPES_AS_CONCAT',
        IF(FIND_IN_SET('ANSI_QUOTES', @@sql_mode), 'ANSI_QUOTES', NULL),
        IF(FIND_IN_SET('NO_BACKSLASH_ESCAPES', @@sql_mode), 'NO_BACKSLASH_ESCAPES', NULL)),
    sql_safe_updates = 0, sql_select_limit = 18446744073709551615, sql_big_selects = 1,
    sql_auto_is_null = 0, unique_checks = 1, foreign_key_checks = 1";

/// Commits wait for the disk, unless the URL's `options` say otherwise.
const POSTGRES: &str = "SET default_transaction_isolation = 'read committed';
    SET standard_conforming_strings = on;
    SELECT set_config(name, 'on', false) FROM pg_settings
        WHERE name = 'synchronous_commit' AND setting = 'off' AND source <> 'client'";

/// ShardingSphere-Proxy shares its connections to MySQL, so their settings are in its own file.
pub(super) async fn set_mysql(
    connection: &mut MySqlConnection,
    is_sharding_proxy: bool,
) -> sqlx::Result<()> {
    if !is_sharding_proxy {
        raw_sql(MYSQL).execute(&mut *connection).await?;
    }
    // The default level locks the gaps between rows, which causes deadlocks of inserts.
    let isolation = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
    raw_sql(isolation).execute(&mut *connection).await?;
    let limit = AssertSqlSafe(mysql_time_limit(STATEMENT_LIMIT));
    raw_sql(limit).execute(connection).await.map(drop)
}

/// Makes the session read-only while the server is. `read_only` does not stop an account with all
/// privileges, which would go on writing to a primary that has been replaced.
pub(super) async fn follow_read_only(
    connection: &mut MySqlConnection,
    is_mariadb: bool,
) -> sqlx::Result<()> {
    let name = match is_mariadb {
        true => "tx_read_only",
        false => "transaction_read_only",
    };
    let sql = format!(
        "SET SESSION {name} = (@@GLOBAL.{name} OR CONCAT(@@GLOBAL.read_only) NOT IN ('0', 'OFF'))"
    );
    raw_sql(AssertSqlSafe(sql))
        .execute(connection)
        .await
        .map(drop)
}

pub(super) async fn set_postgres(connection: &mut PgConnection) -> sqlx::Result<()> {
    let [statement, lock, idle] =
        [STATEMENT_LIMIT, LOCK_LIMIT, IDLE_LIMIT].map(|limit| limit.as_millis());
    let sql = format!(
        "SET statement_timeout = {statement}; SET lock_timeout = {lock};
        SET idle_in_transaction_session_timeout = {idle}; {POSTGRES}"
    );
    let result = raw_sql(AssertSqlSafe(sql)).execute(connection).await;
    result.map(drop)
}

/// Returns the server's `max_allowed_packet`.
pub(super) async fn check_mysql(connection: &mut MySqlConnection) -> Result<usize, OpenError> {
    let sql = "SELECT CAST(@@max_allowed_packet AS SIGNED) AS packet,
        CAST(@@log_bin AND @@sql_log_bin AND @@binlog_format = 'STATEMENT' AS SIGNED) AS logs_statements,
        CAST(@@innodb_flush_log_at_trx_commit IN (0, 2) AS SIGNED) AS skips_syncs,
        (SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE()
            AND table_name = 'catena_outbox' AND engine IN ('MyISAM', 'Aria', 'MEMORY')) AS lacks_transactions";

    let row = raw_sql(sql).fetch_one(connection).await?;
    let number = |name: &str| row.try_get_unchecked::<i64, _>(name);
    if number("logs_statements")? > 0 {
        return Err(OpenError::configuration(
            "the server has binlog_format=STATEMENT, which refuses the writes of READ COMMITTED \
             transactions: set it to ROW or MIXED",
        ));
    }
    if number("lacks_transactions")? > 0 {
        return Err(OpenError::configuration(
            "the storage engine of the tables has no transactions: run \
             `ALTER TABLE name ENGINE = InnoDB` for each table",
        ));
    }

    if number("skips_syncs")? > 0 {
        warn_about_syncs("innodb_flush_log_at_trx_commit=1");
    }
    Ok(number("packet")?.try_into().unwrap_or(usize::MAX))
}

pub(super) async fn check_postgres(connection: &mut PgConnection) -> Result<(), OpenError> {
    let sql = "SELECT current_setting('fsync') = 'off' AS skips_syncs,
        current_setting('server_encoding') NOT IN ('UTF8', 'SQL_ASCII') AS lacks_characters,
        to_regclass('catena_migrations') IS NULL AND to_regclass('users') IS NULL AS is_new";
    let row = raw_sql(sql).fetch_one(connection).await?;
    let is_true = |name: &str| row.try_get::<bool, _>(name);
    if is_true("skips_syncs")? {
        warn_about_syncs("fsync=on");
    }

    if is_true("lacks_characters")? {
        let problem =
            "the encoding of the database lacks most characters: create it with ENCODING 'UTF8'";
        if is_true("is_new")? {
            return Err(OpenError::configuration(problem));
        }
        tracing::warn!("{problem}");
    }
    Ok(())
}

/// Refuses a pooler in transaction or statement mode. It gives a client another session for each
/// transaction, or gives two clients the same one. A session would then run the prepared statements
/// of other clients.
pub(super) async fn check_own_sessions(
    first: &mut PgConnection,
    second: &mut PgConnection,
) -> Result<(), OpenError> {
    let own = session_of(first).await?;
    if session_of(first).await? == own
        && session_of(second).await.ok() != Some(own)
        && session_of(first).await? == own
    {
        return Ok(());
    }
    Err(OpenError::configuration(
        "a pooler shares the server's sessions between its clients: set pool_mode=session for this \
         database in PgBouncer, or connect to the server itself",
    ))
}

async fn session_of(connection: &mut PgConnection) -> sqlx::Result<i32> {
    let row = raw_sql("SELECT pg_backend_pid()").fetch_one(connection);
    row.await?.try_get(0)
}

fn warn_about_syncs(setting: &str) {
    tracing::warn!("the database server loses commits in a power cut: set {setting}");
}
