//! Copies several SQLite databases as they are at one moment.
//!
//! 1. One connection to each database takes its write lock, so no process can commit.
//! 2. A second connection to each database begins `VACUUM INTO`, which reads in one transaction.
//! 3. When each copy has its first bytes, all these transactions have begun, and the locks are released.
//!
//! So the copies have what a power cut at that moment would have left, and the order chain recovers from
//! that. Writers wait only for the first pages, however large the databases are.
//!
//! Only SQLite may open the originals: closing any other descriptor would release this process's locks.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use futures_util::future::try_join_all;
use sqlx::{ConnectOptions, Connection, SqliteConnection, sqlite::SqliteConnectOptions};
use tokio::time::{Instant, sleep, timeout};

/// The longest time for taking all locks, and then for beginning all copies. Services wait 5 s for a lock.
const STEP_LIMIT: Duration = Duration::from_secs(1);

/// How often the steps are tried, and the pause in which writers catch up.
const ATTEMPTS_MAX: u32 = 10;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);

const POLL_PAUSE: Duration = Duration::from_millis(1);

/// How long a reader waits for a lock, as during the recovery of a database.
const READ_WAIT: Duration = Duration::from_secs(5);

/// The pages that a copy holds in memory before it writes its first bytes.
const CACHE_PAGES: &str = "64";

/// SQLite's primary result code for a lock that another connection holds.
const BUSY: i32 = 5;

fn options(path: &Path) -> SqliteConnectOptions {
    let options = SqliteConnectOptions::new().filename(path);
    options.busy_timeout(READ_WAIT).disable_statement_logging()
}

async fn open(options: SqliteConnectOptions) -> Result<SqliteConnection> {
    let opened = options.connect().await;
    opened.with_context(|| format!("cannot open {}", options.get_filename().display()))
}

/// Copies the first file of each pair to the second. The locks are taken in this order.
pub(crate) async fn copy_together(pairs: &[(PathBuf, PathBuf)]) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let (mut lockers, mut readers) = (Vec::new(), Vec::new());
        for (from, to) in pairs {
            let _absent_at_first = fs::remove_file(to);
            // SQLite's own pauses are too long to find a gap between the commits of a busy service.
            lockers.push(open(options(from).busy_timeout(Duration::ZERO)).await?);
            readers.push(open(options(from).pragma("cache_size", CACHE_PAGES)).await?);
        }
        let is_copied = attempt(pairs, lockers, &mut readers).await;
        for reader in readers {
            reader.close().await?;
        }
        if is_copied? {
            return Ok(());
        }
        sleep(ATTEMPT_PAUSE).await;
    }
    bail!("the databases are too busy, or a paused process holds the lock of one")
}

/// Returns `false` if a step has taken too long. Closing a connection releases its lock.
async fn attempt(
    pairs: &[(PathBuf, PathBuf)],
    mut lockers: Vec<SqliteConnection>,
    readers: &mut [SqliteConnection],
) -> Result<bool> {
    let deadline = Instant::now() + STEP_LIMIT;
    for locker in &mut lockers {
        while !try_lock(locker).await? {
            if Instant::now() > deadline {
                return Ok(false);
            }
            sleep(POLL_PAUSE).await;
        }
    }
    let copies = readers
        .iter_mut()
        .zip(pairs)
        .map(|(reader, (from, to))| async move {
            let vacuum = sqlx::query("VACUUM INTO ?").bind(to.to_string_lossy().into_owned());
            let copied = vacuum.execute(reader).await;
            copied.with_context(|| format!("cannot copy {}", from.display()))
        });
    let copies = try_join_all(Vec::from_iter(copies));
    let release = async move {
        let have_begun = timeout(STEP_LIMIT, first_bytes(pairs)).await.is_ok();
        drop(lockers);
        anyhow::Ok(have_begun)
    };
    let (_, have_begun) = tokio::try_join!(copies, release)?;
    Ok(have_begun)
}

async fn first_bytes(pairs: &[(PathBuf, PathBuf)]) {
    for (_, copy) in pairs {
        while !fs::metadata(copy).is_ok_and(|it| it.len() > 0) {
            sleep(POLL_PAUSE).await;
        }
    }
}

async fn try_lock(connection: &mut SqliteConnection) -> Result<bool> {
    let Err(error) = sqlx::query("BEGIN IMMEDIATE").execute(connection).await else {
        return Ok(true);
    };
    let code = error
        .as_database_error()
        .and_then(|it| it.code()?.parse::<i32>().ok());
    match code.is_some_and(|code| code & 0xff == BUSY) {
        true => Ok(false),
        false => Err(error).context("cannot lock a database"),
    }
}

/// The random token in the identity of a database.
pub(crate) async fn token(path: &Path) -> Result<String> {
    first_value(path, "SELECT token FROM catena_identity").await
}

/// Checks all pages and indexes of a database.
pub(crate) async fn check(path: &Path) -> Result<()> {
    let result = first_value(path, "PRAGMA integrity_check(1)").await?;
    ensure!(result == "ok", "{result}");
    Ok(())
}

async fn first_value(path: &Path, query: &'static str) -> Result<String> {
    let mut connection = open(options(path)).await?;
    let value = sqlx::query_scalar(query).fetch_one(&mut connection).await;
    connection.close().await?;
    value.with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATE: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;
        CREATE TABLE filler AS SELECT zeroblob(2000000);
        CREATE TABLE counter AS SELECT 0 AS number";

    /// A writer increments the first database and then the second, so they never differ by more than 1.
    #[tokio::test]
    async fn copies_are_of_one_moment() {
        let dir = tempfile::tempdir().unwrap();
        let pairs =
            ["a", "b"].map(|it| (dir.path().join(it), dir.path().join(format!("{it}.copy"))));
        let mut writers = Vec::new();
        for (path, _) in &pairs {
            let mut writer = open(options(path).create_if_missing(true)).await.unwrap();
            sqlx::raw_sql(CREATE).execute(&mut writer).await.unwrap();
            writers.push(writer);
        }
        let write = async {
            for at in (0..2).cycle() {
                let increment = sqlx::query("UPDATE counter SET number = number + 1");
                increment.execute(&mut writers[at]).await.unwrap();
            }
        };
        let number = async |path: &Path| -> i64 {
            let text = first_value(path, "SELECT CAST(number AS TEXT) FROM counter").await;
            text.unwrap().parse().unwrap()
        };
        let copy = async {
            let mut seen = std::collections::BTreeSet::new();
            while seen.len() < 20 {
                copy_together(&pairs).await.unwrap();
                let (first, second) = (number(&pairs[0].1).await, number(&pairs[1].1).await);
                assert!((0..=1).contains(&(first - second)), "{first} {second}");
                seen.insert(first);
            }
        };
        tokio::select! {
            () = write => unreachable!(),
            () = copy => {}
        }
    }
}
