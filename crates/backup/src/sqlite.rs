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
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use catena_data::FileProgress;
use catena_util::task::spawn_blocking;
use rusqlite::{Connection, ErrorCode, OpenFlags, OptionalExtension};
use tokio::time::sleep;

/// The longest time for taking all locks, and then for beginning all copies. Services wait 5 s for a lock.
const STEP_LIMIT: Duration = Duration::from_secs(1);

/// How often the steps are tried, and the pause in which writers catch up.
const ATTEMPTS_MAX: u32 = 10;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);

const POLL_PAUSE: Duration = Duration::from_millis(1);

/// How long a reader waits for a lock, as during the recovery of a database.
const READ_WAIT: Duration = Duration::from_secs(5);

/// The pages that a copy holds in memory before it writes its first bytes.
const CACHE_PAGES: u32 = 64;

fn open(path: &Path, lock_wait: Duration) -> Result<Connection> {
    let context = || format!("cannot open {}", path.display());
    let flags = OpenFlags::default() - OpenFlags::SQLITE_OPEN_CREATE;

    let connection = Connection::open_with_flags(path, flags).with_context(context)?;
    connection.busy_timeout(lock_wait).with_context(context)?;
    Ok(connection)
}

/// Copies the first file of each pair to the second. No file may be there twice. The locks are taken in this order.
pub(crate) async fn copy_together(pairs: &[(PathBuf, PathBuf)]) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let pairs = pairs.to_vec();
        if spawn_blocking(move || attempt(&pairs)).await?? {
            return Ok(());
        }
        sleep(ATTEMPT_PAUSE).await;
    }
    bail!("the databases are too busy, or a paused process holds the lock of one")
}

/// Returns `false` if a step has taken too long. Closing a connection releases its lock.
fn attempt(pairs: &[(PathBuf, PathBuf)]) -> Result<bool> {
    let mut lockers = Vec::new();
    let mut readers = Vec::new();
    for (from, to) in pairs {
        let _absent_at_first = fs::remove_file(to);
        // SQLite's own pauses are too long to find a gap between the commits of a busy service.
        lockers.push(open(from, Duration::ZERO)?);
        let reader = open(from, READ_WAIT)?;
        let limited = reader.pragma_update(None, "cache_size", CACHE_PAGES);
        limited.with_context(|| format!("cannot open {}", from.display()))?;
        readers.push(reader);
    }

    let deadline = Instant::now() + STEP_LIMIT;
    for locker in &lockers {
        if !poll(deadline, || try_lock(locker))? {
            return Ok(false);
        }
    }

    thread::scope(|scope| {
        let copies = readers.into_iter().zip(pairs).map(|(reader, (from, to))| {
            scope.spawn(move || {
                let copied = reader.execute("VACUUM INTO ?", [to.to_string_lossy()]);
                copied.with_context(|| format!("cannot copy {}", from.display()))
            })
        });

        let copies = Vec::from_iter(copies);
        let have_begun = poll(Instant::now() + STEP_LIMIT, || {
            let has_bytes = |to| fs::metadata(to).is_ok_and(|file| file.len() > 0);
            Ok(copies
                .iter()
                .zip(pairs)
                .all(|(copy, (_, to))| copy.is_finished() || has_bytes(to)))
        });

        drop(lockers);
        for copy in copies {
            copy.join().map_err(|_| anyhow!("a copy has panicked"))??;
        }
        have_begun
    })
}

/// Returns whether the condition holds by the deadline.
fn poll(deadline: Instant, holds: impl Fn() -> Result<bool>) -> Result<bool> {
    while !holds()? {
        if Instant::now() > deadline {
            return Ok(false);
        }
        thread::sleep(POLL_PAUSE);
    }
    Ok(true)
}

fn try_lock(connection: &Connection) -> Result<bool> {
    match connection.execute_batch("BEGIN IMMEDIATE") {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => Ok(false),
        result => result.map(|()| true).context("cannot lock a database"),
    }
}

/// Lets the store accept a restored database, which is created if it is absent. The services in `replacing`
/// then use it even if the store remembers another database: see `identity/restored.rs` in `catena-data`.
pub(crate) fn mark_as_restored(path: &Path, namespace: &str, replacing: &[String]) -> Result<()> {
    let connection = Connection::open(path)?;
    if connection.table_exists(None, "catena_identity")? {
        connection.execute_batch("UPDATE catena_identity SET verdict = 'confirmed'")?;
    }
    connection.execute_batch(
        "DROP TABLE IF EXISTS catena_restored; CREATE TABLE catena_restored (namespace TEXT NOT \
         NULL, service TEXT NOT NULL)",
    )?;

    for service in replacing {
        connection.execute(
            "INSERT INTO catena_restored VALUES (?, ?)",
            [namespace, service.as_str()],
        )?;
    }
    Ok(())
}

/// Lets these services use a restored database, although the store knows a later state of it.
pub(crate) fn reset_progress(path: &Path, namespace: &str, services: &[String]) -> Result<()> {
    let connection = Connection::open(path)?;
    connection.execute_batch(FileProgress::CREATE_TABLE)?;
    for service in services {
        connection.execute(
            "INSERT OR IGNORE INTO catena_progress VALUES (?, ?, NULL, '', NULL)",
            [namespace, service.as_str()],
        )?;
    }

    let reset = "UPDATE catena_progress SET number = NULL, identity = '', restore = random()";
    Ok(connection.execute_batch(reset)?)
}

/// The progress of a service in a database.
pub(crate) async fn progress(path: &Path, namespace: &str, service: &str) -> Result<FileProgress> {
    let path = path.to_owned();
    let key = [namespace.to_owned(), service.to_owned()];
    let read = move || {
        let connection = open(&path, READ_WAIT)?;
        if !connection.table_exists(None, "catena_progress")? {
            return Ok(FileProgress::default());
        }
        let select =
            "SELECT number, restore FROM catena_progress WHERE namespace = ? AND service = ?";
        let row = connection.query_row(select, key, |row| {
            Ok(FileProgress {
                number: row.get(0)?,
                restore: row.get(1)?,
            })
        });
        Ok(row.optional()?.unwrap_or_default())
    };
    spawn_blocking(read).await?
}

/// The random token in the identity of a database.
pub(crate) async fn token(path: &Path) -> Result<Option<String>> {
    optional_value(path, "SELECT token FROM catena_identity".to_owned()).await
}

/// Checks all pages and indexes of a database.
pub(crate) async fn check(path: &Path) -> Result<()> {
    let result = first_value(path, "PRAGMA integrity_check(1)").await?;
    ensure!(result == "ok", "{result}");
    Ok(())
}

async fn first_value(path: &Path, query: &str) -> Result<String> {
    optional_value(path, query.to_owned())
        .await?
        .context("the query has no result")
}

/// The first value of a query. `None` if there is no row, or no such table.
pub(crate) async fn optional_value(path: &Path, query: String) -> Result<Option<String>> {
    let path = path.to_owned();
    let read = move || {
        let value = match open(&path, READ_WAIT)?.query_row(&query, [], |row| row.get(0)) {
            Err(error) if error.to_string().starts_with("no such table") => Ok(None),
            value => value.optional(),
        };
        value.with_context(|| format!("cannot read {}", path.display()))
    };
    spawn_blocking(read).await?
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
            let writer = Connection::open(path).unwrap();
            writer.execute_batch(CREATE).unwrap();
            writers.push(writer);
        }

        let write = async {
            for at in (0..2).cycle() {
                let increment = "UPDATE counter SET number = number + 1";
                writers[at].execute_batch(increment).unwrap();
                tokio::task::yield_now().await;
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
