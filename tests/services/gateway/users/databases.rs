//! The user service on real database servers: the same users, and statements that end with their
//! request's deadline.

use std::time::Duration;

use anyhow::Result;
use framework::{
    programs::{DatabaseKind, DatabaseServer},
    skip, wait_until,
};
use sqlx::{Connection, MySqlConnection, PgConnection, Row};

use crate::{
    fixture::{
        Options, TestGateway, Transport,
        http_client::{Client, Version},
    },
    users::{api, database_identity, sign_ups},
};

/// Time limit for the service to recover, on a busy machine.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a server with an empty database; returns it with its URL. `None` if the test is skipped.
async fn start(kind: DatabaseKind) -> Result<Option<(DatabaseServer, String)>> {
    match DatabaseServer::start(kind).await {
        Ok(server) => server.create_database().map(|url| Some((server, url))),
        Err(error) => {
            skip("the user service on a real database", &error.downcast()?).map(|()| None)
        }
    }
}

async fn start_gateway(url: &str, transport: Transport) -> TestGateway {
    let database = Some(url.to_owned());
    TestGateway::start_with(Options {
        transport,
        database,
        ..Options::default()
    })
    .await
}

/// Checks that a read that is blocked by a lock ends at its deadline.
async fn check_read_deadline(gateway: &TestGateway) {
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let late = client
        .call_with("GET", "/user/1", &[("x-request-timeout-ms", "500")], "")
        .await;
    assert_eq!(
        (late.status, late.reason().as_str()),
        (504, "DEADLINE_EXCEEDED")
    );
}

async fn check_recovery(gateway: &TestGateway) {
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let unknown_user = "/user/9223372036854775807";
    wait_until(
        "the database answers in time",
        RECOVERY_TIMEOUT,
        async || {
            let answer = client.call("GET", unknown_user, None).await;
            let late = matches!(answer.status, 503 | 504);
            assert!(late || answer.reason() == "USER_NOT_FOUND", "{answer:?}");
            (!late).then_some(())
        },
    )
    .await
    .unwrap();
}

#[tokio::test]
async fn postgres_stores_users_and_respects_deadlines() -> Result<()> {
    let Some((server, url)) = start(DatabaseKind::Postgres).await? else {
        return Ok(());
    };
    database_identity::check_shared_database(&url).await;
    database_identity::check_switch_of_databases(&server.create_database()?).await;
    sign_ups::check_sign_ups(&server.create_database()?).await;
    let gateway = start_gateway(&url, Transport::Channel).await;
    api::check_user_lifecycle(&gateway).await;
    api::check_ids_are_not_reused(&gateway).await;
    api::check_concurrent_creates(&gateway).await;

    let mut other = PgConnection::connect(&url).await?;
    sqlx::raw_sql("BEGIN; LOCK TABLE users IN ACCESS EXCLUSIVE MODE")
        .execute(&mut other)
        .await?;
    check_read_deadline(&gateway).await;
    wait_until(
        "no statement is blocked in the database",
        RECOVERY_TIMEOUT,
        async || {
            let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
            let count: i64 = sqlx::query(waiting)
                .fetch_one(&mut other)
                .await
                .ok()?
                .get(0);
            (count == 0).then_some(())
        },
    )
    .await?;
    sqlx::raw_sql("ROLLBACK").execute(&mut other).await?;
    check_recovery(&gateway).await;
    drop(server);
    Ok(())
}

#[tokio::test]
async fn mariadb_stores_users_and_respects_deadlines() -> Result<()> {
    check_mysql_family(DatabaseKind::MariaDb).await
}

#[tokio::test]
async fn mysql_stores_users_and_respects_deadlines() -> Result<()> {
    check_mysql_family(DatabaseKind::MySql).await
}

async fn check_mysql_family(kind: DatabaseKind) -> Result<()> {
    let Some((server, url)) = start(kind).await? else {
        return Ok(());
    };
    database_identity::check_shared_database(&url).await;
    database_identity::check_switch_of_databases(&server.create_database()?).await;
    sign_ups::check_sign_ups(&server.create_database()?).await;
    let gateway = start_gateway(&url, Transport::Local).await;
    api::check_user_lifecycle(&gateway).await;
    api::check_ids_are_not_reused(&gateway).await;
    api::check_concurrent_creates(&gateway).await;

    let mut other = MySqlConnection::connect(&url.replace("mariadb:", "mysql:")).await?;
    sqlx::raw_sql("LOCK TABLES users WRITE")
        .execute(&mut other)
        .await?;
    check_read_deadline(&gateway).await;
    wait_until("no statement is blocked in the database", RECOVERY_TIMEOUT, async || {
        let waiting = "SELECT count(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'";
        let count: i64 = sqlx::query(waiting).fetch_one(&mut other).await.ok()?.get(0);
        (count == 0).then_some(())
    })
    .await?;
    sqlx::raw_sql("UNLOCK TABLES").execute(&mut other).await?;
    check_recovery(&gateway).await;
    drop(server);
    Ok(())
}
