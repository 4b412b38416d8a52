//! [`Job`]: work that one instance of a service repeats.

use std::time::Duration;

use async_trait::async_trait;
use catena_data::{Database, Lease};
use catena_middleware::Result;
use tokio::time::sleep;

use super::Failures;

/// Work that the elected instance repeats. It can be interrupted at any time, and for a moment two
/// instances may run it.
#[async_trait]
pub trait Job: Send + 'static {
    /// Does a limited part of the work. After an error, it is called again within two seconds.
    async fn run(&mut self) -> Result<Progress>;

    /// Whether work can become due without a write to the database. Otherwise, an idle job with
    /// [`Schedule::Signal`] does not poll SQLite.
    fn has_later_work(&self) -> bool {
        true
    }
}

/// The result of one call of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// There was nothing to do.
    Idle,
    /// All work is done.
    Done,
    /// More work is waiting.
    More,
}

impl Progress {
    /// For a job that has found `count` items, of at most `max`.
    pub fn of(count: usize, max: usize) -> Self {
        match count {
            0 => Self::Idle,
            _ if count < max => Self::Done,
            _ => Self::More,
        }
    }
}

/// When a job runs.
#[derive(Clone, Copy, Debug)]
pub enum Schedule {
    /// After each signal of the database with this name, and about once a second: see [`Job::has_later_work`].
    Signal(&'static str),
    /// With this pause.
    Every(Duration),
}

pub(super) async fn repeat(
    mut job: Box<dyn Job>,
    schedule: Schedule,
    database: Database,
    mut lease: Lease,
    mut failures: Failures,
) {
    // A shard has its signals only once it is open.
    lease.held().await;

    let mut listener = database.listen(match schedule {
        Schedule::Signal(name) => name,
        Schedule::Every(_) => "",
    });
    loop {
        lease.held().await;
        let result = database.in_place(job.run()).await;
        match (failures.check(result).await, schedule) {
            (None | Some(Progress::More), _) => {}
            (Some(progress), Schedule::Signal(_)) => {
                if job.has_later_work() || !listener.wait_for_write().await {
                    listener.wait(progress == Progress::Done).await;
                }
            }
            (Some(_), Schedule::Every(pause)) => sleep(pause).await,
        }
    }
}
