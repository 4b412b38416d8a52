//! [`Uploads`]: makes sure that the bucket has the newest backup of this machine.
//!
//! The machine that has saved a backup uploads it at once. The others look later, and upload their copy
//! only if it is missing. So uploads need no lock, and continue while the store is full.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{failures::Failures, module::Saver};
use crate::bucket::Destination;

pub(super) struct Uploads {
    destination: Option<Destination>,
    /// How long a copy waits for the upload by the machine that has saved it.
    delay: Duration,
    /// When the next upload is due; `None` while the bucket has the newest backup.
    due: Option<Instant>,
    /// The last backup that was found in the bucket.
    uploaded: String,
    failures: Failures,
    /// Why the last attempt has failed.
    pub(super) error: Option<String>,
}

impl Uploads {
    pub(super) fn new(destination: Option<Destination>, interval: Duration) -> Self {
        Self {
            destination,
            delay: interval / 4,
            due: Some(Instant::now()),
            uploaded: String::new(),
            failures: Failures::default(),
            error: None,
        }
    }

    pub(super) fn note_own_backup(&mut self) {
        self.due = Some(Instant::now());
        self.failures = Failures::default();
    }

    /// Makes an attempt, if one is due.
    pub(super) async fn run(&mut self, saver: &Saver) {
        let Some(destination) = &self.destination else {
            return;
        };
        let Some((file, bytes)) = saver
            .directory
            .newest()
            .filter(|(file, _)| *file != self.uploaded)
        else {
            self.due = None;
            return;
        };
        let due = *self.due.get_or_insert(Instant::now() + self.delay);
        if Instant::now() < due || self.failures.must_wait() {
            return;
        }
        let uploaded = Box::pin(upload(destination, saver, &file, bytes)).await;
        self.error = uploaded.err().map(|error| format!("{error:#}"));
        match &self.error {
            None => (self.uploaded, self.due, self.failures) = (file, None, Failures::default()),
            Some(error) => {
                tracing::warn!(
                    error,
                    file,
                    "cannot bring the bucket up to date; trying again"
                );
                self.failures.add();
            }
        }
    }
}

async fn upload(
    destination: &Destination,
    saver: &Saver,
    file: &str,
    bytes: u64,
) -> Result<String> {
    let directory = &saver.directory;
    let work = directory.work_folder()?;
    if !destination.recipients.is_empty() {
        directory.make_room(bytes, false)?;
    }
    destination
        .store(&saver.app, &directory.path.join(file), file, work.path())
        .await
}
