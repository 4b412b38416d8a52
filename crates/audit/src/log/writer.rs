//! [`Log`], and the thread that writes and syncs its buffered records.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::files::{Files, GAP, LogOptions, START, STOP};
use crate::{Outcome, Query, Record, SearchResult};

/// How long a record waits for others before it is written, unless [`Log::flush`] is called.
const WRITE_DELAY: Duration = Duration::from_millis(50);

/// How long written records wait for their sync. More syncs would delay those of the Raft log.
const SYNC_DELAY: Duration = Duration::from_secs(1);

/// The audit log of a member.
pub struct Log {
    files: Arc<Files>,
    /// Wakes the thread, which ends when this is dropped.
    appended: SyncSender<()>,
    /// [`Log::flush_unless_recent`] does nothing before this time.
    next_flush: Mutex<Instant>,
}

impl Log {
    /// Creates the directory, and locks it.
    pub fn open(options: LogOptions) -> io::Result<Self> {
        let files = Arc::new(Files::open(options)?);
        // One waiting signal is enough, because each write takes the whole buffer.
        let (appended, signals) = sync_channel(1);
        let written = files.clone();
        let thread = thread::Builder::new().name("audit-log".to_owned());
        thread.spawn(move || write_in_background(&written, &signals))?;
        Ok(Self {
            files,
            appended,
            next_flush: Mutex::new(Instant::now()),
        })
    }

    /// Records the start of a member, and any gap since the last run. `was_on` says whether the
    /// member's data was last served with this log; `None` if the member is new.
    pub fn start(&self, member_id: u64, was_on: Option<bool>) -> io::Result<()> {
        let files = &self.files;
        let last_run = files.runs.records()?.pop();
        let reason = match (&last_run, was_on) {
            (_, Some(false)) => Some("the log was off or elsewhere, or the data was restored"),
            (None, Some(true)) => Some("their files are gone"),
            (Some(last), _) if last.action != STOP => Some("the member has stopped abruptly"),
            _ => None,
        };

        if let Some(reason) = reason {
            let last_times = [last_run, files.changes.last_record()?]
                .into_iter()
                .flatten();
            let since = last_times.map(|record| record.time).max();
            files.note(GAP, &since.unwrap_or_default(), reason)?;
        }

        files.changes.resume()?;
        files.refusals.resume()?;
        files.note(START, &format!("{member_id:x}"), "")
    }

    /// Whether the files have a record of an earlier start.
    pub fn has_run_before(&self) -> bool {
        self.files.runs.records().is_ok_and(|runs| !runs.is_empty())
    }

    /// Adds a record. It is written within 50 ms, and synced a second later.
    pub fn append(&self, record: &Record<'_>) {
        let series = match record.result {
            Outcome::Ok | Outcome::Unknown => &self.files.changes,
            Outcome::Refused | Outcome::Failed => &self.files.refusals,
        };
        let is_full = series.append(record);
        if is_full {
            // So a slow disk slows down the clients.
            self.flush();
        }
        let _already_signalled = self.appended.try_send(());
    }

    /// Writes all records now, so that they survive the end of the process.
    pub fn flush(&self) {
        self.files.flush();
    }

    /// Like [`Log::flush`], but at most once in 50 ms. Otherwise the records wait for the thread.
    pub fn flush_unless_recent(&self) {
        let (now, mut next_flush) = (Instant::now(), self.next_flush.lock());
        if now >= *next_flush {
            *next_flush = now + WRITE_DELAY;
            drop(next_flush);
            self.flush();
        }
    }

    /// Whether records were lost lately, because they could not be written.
    pub fn is_failing(&self) -> bool {
        self.files.failure.lock().is_some()
    }

    /// Reads the files, which can take seconds.
    pub fn search(&self, query: &Query) -> SearchResult {
        self.flush();
        let member = &self.files.options.member;
        let found = self.files.search(query);
        found.unwrap_or_else(|error| SearchResult::unavailable(member, error))
    }

    /// Records that this run is complete. Otherwise, the next start records a gap.
    pub fn stop(&self) -> io::Result<()> {
        self.files.flush();
        self.files.sync();
        self.files.note_failure()?;
        self.files.note(STOP, "", "")?;
        self.files.lock.unlock()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.flush();
        // The thread can keep the directory open for a moment.
        let _closed_soon = self.files.lock.unlock();
    }
}

/// An idle log causes no wake-ups.
fn write_in_background(files: &Files, signals: &Receiver<()>) {
    let mut lost_before = 0;
    while signals.recv().is_ok() {
        let sync_at = Instant::now() + SYNC_DELAY;
        loop {
            thread::sleep(WRITE_DELAY);
            files.flush();
            let Some(remaining) = sync_at.checked_duration_since(Instant::now()) else {
                break;
            };
            match signals.recv_timeout(remaining) {
                Ok(()) => {}
                Err(RecvTimeoutError::Timeout) => break,
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }

        let lost = files.options.lost_records.get();
        if lost == lost_before {
            // Writes work again. If this one fails, the next round repeats it.
            let _repeated = files.note_failure();
        }
        lost_before = lost;
        files.sync();
    }
}
