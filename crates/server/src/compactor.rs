//! Automatic compaction, by age (`periodic`) or by number of revisions (`revision`). Only the
//! leader compacts. Followers also record revisions, so that a new leader does not have to wait for
//! a whole retention period.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use catena_raft::Role;
use catena_store::{Error, Request};

use crate::{config::AutoCompaction, server::Server};

/// Longest interval between two periodic compactions.
const PERIOD_MAX: Duration = Duration::from_secs(60 * 60);

/// How often the current revision is recorded per period.
const CHECKS_PER_PERIOD: u32 = 10;

/// Interval between two compactions by number of revisions.
const REVISION_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// Compacts according to `mode` until the member stops.
pub(crate) async fn run(server: Arc<Server>, mode: AutoCompaction) {
    match mode {
        AutoCompaction::Periodic(retention) => run_periodic(&server, retention).await,
        AutoCompaction::Revision(retention) => run_revision(&server, retention).await,
    }
}

async fn run_periodic(server: &Server, retention: Duration) {
    let mut schedule = PeriodicSchedule::new(retention);
    loop {
        server.runtime.clock.sleep(schedule.interval()).await;
        let target = schedule.record(server.reader.revision());
        let Some(revision) = target.filter(|_| is_leader(server)) else {
            continue;
        };
        if compact(server, revision, "periodic").await {
            schedule.compacted();
        }
    }
}

async fn run_revision(server: &Server, retention: i64) {
    let mut last = 0;
    loop {
        server.runtime.clock.sleep(REVISION_INTERVAL).await;
        let revision = server.reader.revision().saturating_sub(retention);
        if revision > 0
            && revision != last
            && is_leader(server)
            && compact(server, revision, "revision").await
        {
            last = revision;
        }
    }
}

fn is_leader(server: &Server) -> bool {
    server.leadership().role == Role::Leader
}

/// Compacts up to `revision`. Returns true if the history before it is deleted, by this call or by
/// an earlier compaction.
pub(crate) async fn compact(server: &Server, revision: i64, mode: &'static str) -> bool {
    let request = pb::CompactionRequest {
        revision,
        physical: false,
    };
    tracing::info!(revision, mode, "starting auto compaction");

    let began = server.runtime.clock.now();
    let failure = match server.propose(Request::Compact(request)).await {
        Ok(outcome) => outcome
            .result
            .err()
            .filter(|error| *error != Error::Compacted)
            .map(|error| error.to_string()),
        Err(status) => Some(status.message().to_owned()),
    };

    let took = server.runtime.clock.now().saturating_sub(began);
    match failure {
        None => tracing::info!(revision, mode, ?took, "completed auto compaction"),
        Some(ref error) => tracing::warn!(revision, mode, error, "failed auto compaction"),
    }
    failure.is_none()
}

/// The revisions at the last checks, to find the revision of one retention period ago.
struct PeriodicSchedule {
    interval: Duration,
    /// Number of checks in a retention period.
    retention_checks: usize,
    /// Number of checks between two compactions.
    checks_between: usize,
    revisions: VecDeque<i64>,
    checks_since_compaction: usize,
    compacted_to: i64,
}

impl PeriodicSchedule {
    fn new(retention: Duration) -> Self {
        let period = retention.min(PERIOD_MAX);
        let interval = period / CHECKS_PER_PERIOD;
        let retention_checks = retention
            .as_nanos()
            .checked_div(interval.as_nanos())
            .unwrap_or(1);
        Self {
            interval,
            retention_checks: usize::try_from(retention_checks)
                .unwrap_or(usize::MAX)
                .max(1),
            checks_between: CHECKS_PER_PERIOD as usize,
            revisions: VecDeque::new(),
            // The first compaction is due as soon as one retention period has passed.
            checks_since_compaction: CHECKS_PER_PERIOD as usize,
            compacted_to: 0,
        }
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    /// Records the current revision. Returns the revision to compact to if a compaction is due.
    fn record(&mut self, revision: i64) -> Option<i64> {
        self.revisions.push_back(revision);
        self.checks_since_compaction = self.checks_since_compaction.saturating_add(1);
        if self.revisions.len() <= self.retention_checks {
            return None;
        }
        self.revisions
            .drain(..self.revisions.len() - self.retention_checks - 1);
        let oldest = self.revisions.front().copied()?;
        let due = self.checks_since_compaction >= self.checks_between && oldest > self.compacted_to;
        due.then_some(oldest)
    }

    fn compacted(&mut self) {
        self.checks_since_compaction = 0;
        self.compacted_to = self.revisions.front().copied().unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records the revisions 1, 2, 3 …, one per check. Returns each check at which a compaction was
    /// due, with the revision to compact to.
    fn compactions(retention: Duration, checks: i64) -> Vec<(i64, i64)> {
        let mut schedule = PeriodicSchedule::new(retention);
        let mut due = Vec::new();
        for check in 1..=checks {
            if let Some(revision) = schedule.record(check) {
                schedule.compacted();
                due.push((check, revision));
            }
        }
        due
    }

    #[test]
    fn short_retention_compacts_once_per_retention() {
        let retention = Duration::from_secs(600);
        assert_eq!(
            PeriodicSchedule::new(retention).interval(),
            Duration::from_secs(60)
        );
        assert_eq!(compactions(retention, 35), [(11, 1), (21, 11), (31, 21)]);
    }

    #[test]
    fn long_retention_compacts_every_hour() {
        let retention = Duration::from_secs(3 * 3600);
        assert_eq!(
            PeriodicSchedule::new(retention).interval(),
            Duration::from_secs(360)
        );
        assert_eq!(compactions(retention, 55), [(31, 1), (41, 11), (51, 21)]);
    }

    #[test]
    fn failed_compaction_is_retried_at_the_next_check() {
        let mut schedule = PeriodicSchedule::new(Duration::from_secs(10));
        for revision in 1..=10 {
            assert_eq!(schedule.record(revision), None);
        }
        assert_eq!(schedule.record(11), Some(1));
        assert_eq!(schedule.record(12), Some(2));
        schedule.compacted();
        assert_eq!(schedule.record(13), None);
    }

    #[test]
    fn no_compaction_is_due_without_writes() {
        let mut schedule = PeriodicSchedule::new(Duration::from_secs(10));
        let mut due = 0;
        for _ in 0..100 {
            if schedule.record(5).is_some() {
                schedule.compacted();
                due += 1;
            }
        }
        assert_eq!(due, 1);
    }
}
