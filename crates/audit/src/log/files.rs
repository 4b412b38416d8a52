//! [`Files`]: the three series, and the records that the log writes about itself.

use std::{
    fs::{File, TryLockError},
    io,
    path::PathBuf,
};

use catena_telemetry::metrics::prometheus::IntCounter;
use parking_lot::Mutex;

use super::series::{Series, WriteError, create_dir};
use crate::{Record, now};

/// The actions in the series `runs`. The target of a start is the id of the member.
pub(super) const START: &str = "audit-start";
pub(super) const STOP: &str = "audit-stop";
/// Records can be missing from the time in the target up to the time of this record.
pub(super) const GAP: &str = "audit-gap";

/// Room for several hundred restarts.
const RUNS_BYTES_MAX: u64 = 128 << 10;

/// What [`Log::open`](super::Log::open) needs.
pub struct LogOptions {
    /// The directory of the files.
    pub dir: PathBuf,
    /// The limit for all files together; 1 MiB or more.
    pub bytes_max: u64,
    /// The name of the member.
    pub member: String,
    /// Counts the records that could not be written.
    pub lost_records: IntCounter,
}

pub(super) struct Files {
    pub(super) options: LogOptions,
    pub(super) changes: Series,
    pub(super) refusals: Series,
    pub(super) runs: Series,
    /// The time and the error of the first failed write that has no record of its gap yet.
    pub(super) failure: Mutex<Option<(String, String)>>,
    /// The directory, which is locked while the log is written.
    pub(super) lock: File,
}

impl Files {
    pub(super) fn open(options: LogOptions) -> io::Result<Self> {
        let dir = &options.dir;
        create_dir(dir)?;

        let lock = File::open(dir)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another member writes to this directory"),
            TryLockError::Error(error) => error,
        })?;

        let quarter = options.bytes_max.saturating_sub(RUNS_BYTES_MAX) / 4;
        Ok(Self {
            changes: Series::new(dir, "changes", 3 * quarter),
            refusals: Series::new(dir, "refusals", quarter),
            runs: Series::new(dir, "runs", RUNS_BYTES_MAX),
            failure: Mutex::default(),
            lock,
            options,
        })
    }

    /// Writes a record about the log itself, durably.
    pub(super) fn note(&self, action: &str, target: &str, detail: &str) -> io::Result<()> {
        self.runs.append(&Record {
            time: now().into(),
            member: self.options.member.as_str().into(),
            credentials: "internal".into(),
            action: action.into(),
            target: target.into(),
            detail: detail.into(),
            ..Record::default()
        });
        self.runs.flush().map_err(|failed| failed.error)?;
        self.runs.sync()
    }

    /// Writes the buffers. If that fails, the member goes on, and the loss is reported.
    pub(super) fn flush(&self) {
        for series in [&self.changes, &self.refusals] {
            if let Err(WriteError { lines, error }) = series.flush() {
                self.options.lost_records.inc_by(lines);
                self.fail(&error);
            }
        }
    }

    pub(super) fn sync(&self) {
        if let Err(error) = self.changes.sync().and(self.refusals.sync()) {
            self.fail(&error);
        }
    }

    fn fail(&self, error: &io::Error) {
        self.failure.lock().get_or_insert_with(|| {
            let dir = self.options.dir.display();
            tracing::error!(%dir, %error, "cannot write the audit log; records are lost");
            (now(), format!("they could not be written: {error}"))
        });
    }

    /// Records the gap that failed writes have left, if there is one.
    pub(super) fn note_failure(&self) -> io::Result<()> {
        let Some((since, reason)) = self.failure.lock().clone() else {
            return Ok(());
        };
        self.note(GAP, &since, &reason)?;
        *self.failure.lock() = None;
        Ok(())
    }
}
