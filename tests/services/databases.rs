//! The user service on real MariaDB and PostgreSQL servers: the same users, and statements that end
//! with their request's deadline.
//!
//! Each test starts a server in a directory of its own and connects over a Unix socket, so no port
//! can be in use.

use std::{
    os::unix::{fs::chown, process::CommandExt},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use framework::{skip, wait_until};
use sqlx::{Connection, MySqlConnection, PgConnection, Row};
use tempfile::TempDir;

use crate::{
    database_identity,
    fixture::{
        database_programs::{DatabasePackage, MARIADB, POSTGRES, Programs},
        http_client::{Client, Version},
        testbed::{Testbed, TestbedOptions, Transport},
    },
    users,
};

/// Time limit for a server to start and for the service to recover, on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// User id of `nobody`, which runs the servers if the tests run as root: PostgreSQL refuses to run
/// as root.
const NOBODY: u32 = 65_534;

/// A database server that is killed when the test ends.
struct Server {
    child: Child,
    _directory: TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        // Killing fails only if the process has already exited.
        let _gone = self.child.kill();
        let _status = self.child.wait();
    }
}

/// The server's programs. If they are missing, reports the skipped test and returns `None`, or an
/// error where tests must not be skipped.
fn programs(server: &DatabasePackage, wanted: &[&str]) -> Result<Option<Programs>> {
    match server.programs(wanted) {
        Ok(programs) => Ok(Some(programs)),
        Err(missing) => {
            skip("the user service on a real database", &missing)?;
            Ok(None)
        }
    }
}

/// A command that runs as an unprivileged user in `directory`.
fn command(programs: &Programs, name: &str, directory: &Path) -> Command {
    let mut command = programs.command(name);
    command
        .current_dir(directory)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    if rustix::process::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

fn directory() -> Result<TempDir> {
    let directory = tempfile::tempdir()?;
    if rustix::process::geteuid().is_root() {
        chown(directory.path(), Some(NOBODY), Some(NOBODY))?;
    }
    Ok(directory)
}

fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("{command:?}"))?;
    if !status.success() {
        bail!("{command:?}: {status}");
    }
    Ok(())
}

/// Starts a server with an empty database; returns it with its URL.
async fn postgres() -> Result<Option<(Server, String)>> {
    let Some(programs) = programs(&POSTGRES, &["initdb", "postgres"])? else {
        return Ok(None);
    };
    let directory = directory()?;
    let data = directory.path().join("data");
    let path = directory.path().display().to_string();
    run(command(&programs, "initdb", directory.path())
        .arg("-D")
        .arg(&data)
        .args([
            "-U",
            "catena",
            "--auth=trust",
            "--no-sync",
            "-E",
            "UTF8",
            "--locale=C",
        ]))?;
    let child = command(&programs, "postgres", directory.path())
        .arg("-D")
        .arg(&data)
        .args(["-h", "", "-k", &path, "-c", "fsync=off"])
        .spawn()?;
    let server = Server {
        child,
        _directory: directory,
    };
    let url = format!("postgres://catena@localhost/postgres?host={path}");
    wait_until("PostgreSQL answers", STARTUP_TIMEOUT, async || {
        PgConnection::connect(&url).await.ok()
    })
    .await?;
    Ok(Some((server, url)))
}

async fn mariadb() -> Result<Option<(Server, String)>> {
    let Some(programs) = programs(&MARIADB, &["mariadb-install-db", "mariadbd"])? else {
        return Ok(None);
    };
    // Unpacked programs need the path of their files.
    let base = programs.unpacked.as_ref();
    let base = base.map(|dir| format!("--basedir={}", dir.join("usr").display()));
    let directory = directory()?;
    let path = directory.path().display().to_string();
    run(command(&programs, "mariadb-install-db", directory.path())
        .args(["--no-defaults", "--auth-root-authentication-method=normal"])
        .args(&base)
        .arg(format!("--datadir={path}/data")))?;
    let child = command(&programs, "mariadbd", directory.path())
        .args([
            "--no-defaults",
            "--skip-networking",
            "--innodb-flush-log-at-trx-commit=0",
        ])
        .args(&base)
        .arg(format!("--datadir={path}/data"))
        .arg(format!("--socket={path}/socket"))
        .arg(format!("--pid-file={path}/pid"))
        .spawn()?;
    let server = Server {
        child,
        _directory: directory,
    };
    let url = format!("mariadb://root@localhost/test?socket={path}/socket");
    let plain = url.replace("mariadb:", "mysql:");
    wait_until("MariaDB answers", STARTUP_TIMEOUT, async || {
        MySqlConnection::connect(&plain).await.ok()
    })
    .await?;
    Ok(Some((server, url)))
}

async fn testbed(url: &str, transport: Transport) -> Testbed {
    let database = Some(url.to_owned());
    Testbed::start(TestbedOptions {
        transport,
        database,
        ..TestbedOptions::default()
    })
    .await
}

/// Checks that a read that is blocked by a lock ends at its deadline.
async fn check_read_deadline(testbed: &Testbed) {
    let mut client = Client::connect(Version::Http1, testbed.address()).await;
    let late = client
        .call_with("GET", "/user/1", &[("x-request-timeout-ms", "500")], "")
        .await;
    assert_eq!(
        (late.status, late.reason().as_str()),
        (504, "DEADLINE_EXCEEDED")
    );
}

async fn check_recovery(testbed: &Testbed) {
    let mut client = Client::connect(Version::Http1, testbed.address()).await;
    let unknown_user = "/user/9223372036854775807";
    wait_until(
        "the database answers in time",
        STARTUP_TIMEOUT,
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
    let Some((server, url)) = postgres().await? else {
        return Ok(());
    };
    database_identity::check_shared_database(&url).await;
    let testbed = testbed(&url, Transport::Channel).await;
    users::check_user_lifecycle(&testbed).await;
    users::check_ids_are_not_reused(&testbed).await;
    users::check_concurrent_creates(&testbed).await;

    let mut other = PgConnection::connect(&url).await?;
    sqlx::raw_sql("BEGIN; LOCK TABLE users IN ACCESS EXCLUSIVE MODE")
        .execute(&mut other)
        .await?;
    check_read_deadline(&testbed).await;
    wait_until(
        "no statement is blocked in the database",
        STARTUP_TIMEOUT,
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
    check_recovery(&testbed).await;
    drop(server);
    Ok(())
}

#[tokio::test]
async fn mariadb_stores_users_and_respects_deadlines() -> Result<()> {
    let Some((server, url)) = mariadb().await? else {
        return Ok(());
    };
    database_identity::check_shared_database(&url).await;
    let testbed = testbed(&url, Transport::Local).await;
    users::check_user_lifecycle(&testbed).await;
    users::check_ids_are_not_reused(&testbed).await;
    users::check_concurrent_creates(&testbed).await;

    let mut other = MySqlConnection::connect(&url.replace("mariadb:", "mysql:")).await?;
    sqlx::raw_sql("LOCK TABLES users WRITE")
        .execute(&mut other)
        .await?;
    check_read_deadline(&testbed).await;
    wait_until("no statement is blocked in the database", STARTUP_TIMEOUT, async || {
        let waiting = "SELECT count(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'";
        let count: i64 = sqlx::query(waiting).fetch_one(&mut other).await.ok()?.get(0);
        (count == 0).then_some(())
    })
    .await?;
    sqlx::raw_sql("UNLOCK TABLES").execute(&mut other).await?;
    check_recovery(&testbed).await;
    drop(server);
    Ok(())
}
