//! The write-ahead log compared with a loop that only appends and syncs.

use std::{
    fs::File,
    io::Write,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Result;
use bytes::Bytes;
use catena_runtime::Runtime;
use catena_wal::{Observer, Options, Record, Wal};

use crate::load::value;

/// Entries per batch.
pub(crate) const BATCHES: [usize; 4] = [1, 16, 128, 1024];
/// Sizes of an entry in bytes.
pub(crate) const ENTRIES_BYTES: [usize; 2] = [256, 1024];
/// Duration of each measurement.
const LENGTH: Duration = Duration::from_millis(400);
/// Number of alternating rounds.
pub(crate) const ROUNDS: usize = 5;
/// Bytes written before the log is opened again.
const REOPENED_BYTES: usize = 1 << 30;

/// Batches per second that became durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rates {
    /// Through the log.
    pub(crate) log: f64,
    /// By appending the entries' bytes and calling `fdatasync`.
    pub(crate) bare: f64,
    /// By appending as many bytes as the log writes, including the length, index and checksum of
    /// each entry.
    pub(crate) framed: f64,
}

/// Measures one round with batches of `entries` entries of `bytes` bytes.
pub(crate) async fn round(entries: usize, bytes: usize) -> Result<Rates> {
    let dir = tempfile::tempdir()?;
    let bare = append(&dir.path().join("bare"), entries * bytes)?;
    let (log, written) = log(&dir.path().join("log"), entries, bytes).await?;
    let framed = append(&dir.path().join("framed"), written)?;
    Ok(Rates { log, bare, framed })
}

/// Remembers the number of bytes of the last sync.
#[derive(Default)]
struct Written(AtomicUsize);

impl Observer for Written {
    fn synced(&self, _took: Duration, bytes: usize) {
        self.0.store(bytes, Ordering::Relaxed);
    }
}

fn append(path: &Path, bytes: usize) -> Result<f64> {
    let mut file = File::create(path)?;
    let batch = value(bytes);
    let (start, mut batches) = (Instant::now(), 0);
    while start.elapsed() < LENGTH {
        file.write_all(&batch)?;
        file.sync_data()?;
        batches += 1;
    }
    Ok(f64::from(batches) / start.elapsed().as_secs_f64())
}

/// Measures the log: batches per second, and the bytes written per batch.
async fn log(dir: &Path, entries: usize, bytes: usize) -> Result<(f64, usize)> {
    let written = Arc::new(Written::default());
    let options = Options {
        observer: Some(written.clone()),
        ..Options::default()
    };
    let (wal, _) = Wal::open(&Runtime::system(), dir, options)?;

    let data = value(bytes);
    let (start, mut batches) = (Instant::now(), 0);
    while start.elapsed() < LENGTH {
        let first = batches * entries as u64;
        wal.write(batch(first, entries, &data)).await?;
        batches += 1;
    }

    let rate = batches as f64 / start.elapsed().as_secs_f64();
    let written = written.0.load(Ordering::Relaxed);
    wal.close().await;
    Ok((rate, written))
}

fn batch(first: u64, entries: usize, data: &Bytes) -> Vec<Record> {
    let entry = |index| Record::Entry {
        index,
        data: data.clone(),
    };
    (first..first + entries as u64).map(entry).collect()
}

/// Measures the time to open a log of 1 GiB with entries of 1 KiB.
pub(crate) async fn reopen() -> Result<Duration> {
    const ENTRIES: usize = 1024;

    let dir = tempfile::tempdir()?;
    let runtime = Runtime::system();
    let (wal, _) = Wal::open(&runtime, dir.path(), Options::default())?;
    let data = value(1024);
    for index in 0..REOPENED_BYTES / ENTRIES / data.len() {
        wal.write(batch((index * ENTRIES) as u64, ENTRIES, &data))
            .await?;
    }
    wal.close().await;

    let start = Instant::now();
    let (wal, _) = Wal::open(&runtime, dir.path(), Options::default())?;
    let taken = start.elapsed();
    wal.close().await;
    Ok(taken)
}
