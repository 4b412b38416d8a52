//! The task that samples a member, and [`Health`], its result.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::decide::{Progress, Sample, Voters};
use crate::{
    history::report,
    leadership::transfer,
    node::{LeaderLocation, Shared},
};

/// A flush of the engine is much larger than a write of the log, and waits for defragmentations.
/// It counts as a delay of the disk only after this time.
const FLUSH_NORMAL_MAX: Duration = Duration::from_secs(20);

/// Whether a member makes progress.
#[derive(Clone, Copy, Debug)]
pub struct Health {
    /// For how long a write has been waiting for the disk.
    pub sync_age: Duration,
    /// Whether its disk is slow or hangs, while the other voters are a quorum with healthy disks.
    pub is_disk_faulty: bool,
    /// For how long it has known of further entries, and has applied none. On a leader, no write
    /// has succeeded for this time.
    pub stalled: Duration,
    /// The number of committed entries that it has not applied.
    pub lag: u64,
    /// Whether it hears its leader, but gets no answers to its calls.
    pub is_leader_unreachable: bool,
    /// Its last rollback.
    pub rollback: Option<Rollback>,
}

/// The return of a member with an earlier state of its disk.
#[derive(Clone, Copy, Debug)]
pub struct Rollback {
    /// The time since it was detected.
    pub age: Duration,
    /// Whether the member still lacks entries that it may have acknowledged.
    pub is_pending: bool,
}

/// The findings of the last sample.
#[derive(Default)]
pub(crate) struct Monitor {
    progress: Mutex<Progress>,
    is_disk_faulty: AtomicBool,
}

impl Shared {
    pub(crate) fn health(&self) -> Health {
        let sync_age = self.sync_age();
        let mut stalled = self.monitor.progress.lock().stalled(self.now());
        // A single member syncs on the thread of consensus, which may also be that of the samples.
        if self.applier.single_member.is_single() {
            stalled = stalled.max(self.applier.wal.write_timer().running());
        }
        Health {
            sync_age,
            is_disk_faulty: self.monitor.is_disk_faulty.load(Ordering::Relaxed),
            stalled,
            lag: self.applier.history.lag(),
            is_leader_unreachable: self.takeover.is_leader_unreachable(),
            rollback: self.applier.history.rollback(),
        }
    }

    /// The duration of the slowest recent write, which may still be running.
    pub(crate) fn disk_latency(&self) -> Duration {
        self.sync_age()
            .max(self.applier.wal.write_timer().slowest_recent())
    }

    fn sync_age(&self) -> Duration {
        let log = self.applier.wal.write_timer().running();
        let engine = self.applier.flush_timer.running();
        if engine > FLUSH_NORMAL_MAX {
            log.max(engine)
        } else {
            log
        }
    }

    /// Whether this member leads, and the regular probes of its followers have just stopped. It may
    /// then be missing their requests too. If no handover follows, this ends after a few election
    /// timeouts.
    pub(crate) fn may_be_unreachable(&self) -> bool {
        let election = self.settings.election;
        let called = self
            .incoming_call
            .last()
            .unwrap_or_default()
            .max(self.leader_since());
        let silence = self.now().saturating_sub(called);
        self.leader() == LeaderLocation::Local
            && !self.applier.single_member.is_single()
            && (election * 5 / 4..election * 4).contains(&silence)
    }
}

/// Runs until the member stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    loop {
        shared
            .runtime
            .clock
            .sleep(shared.settings.election / 4)
            .await;
        sample_progress(&shared);
        compare_with_peers(&shared).await;
    }
}

fn sample_progress(shared: &Shared) {
    let history = &shared.applier.history;
    let order = history.order();
    let sample = Sample {
        applied: order.applied,
        has_work: order.appended > order.applied || history.lag() > 0,
        receiving: shared.applier.snapshot_timer.running(),
    };
    shared.monitor.progress.lock().observe(sample, shared.now());
}

async fn compare_with_peers(shared: &Shared) {
    // Only a running write can begin the fault. Recent writes keep it, so that it does not flap.
    let was_faulty = shared.monitor.is_disk_faulty.load(Ordering::Relaxed);
    let latency = if was_faulty {
        shared.disk_latency()
    } else {
        shared.sync_age()
    };
    let is_slow = latency >= shared.settings.election * 3 / 2;
    let leads = shared.leader() == LeaderLocation::Local;
    if !is_slow && !was_faulty && !leads {
        return;
    }

    let since = shared.now().saturating_sub(shared.settings.election / 2);
    if is_slow || shared.may_be_unreachable() {
        join_all(
            shared
                .peer_ids()
                .into_iter()
                .map(|id| report::exchange(shared, id)),
        )
        .await;
    }
    let ids = shared.consensus.configuration().voters;
    let reported = |id: &u64| Some((*id, shared.reports.condition(*id, since)?));
    let voters = Voters {
        count: ids.len(),
        others: ids.iter().filter_map(reported).collect(),
    };

    let faster = voters.quorum_with_faster_disks(latency).filter(|_| is_slow);
    shared
        .monitor
        .is_disk_faulty
        .store(faster.is_some(), Ordering::Relaxed);
    if faster.is_some() && !was_faulty {
        tracing::warn!(
            ?latency,
            "the disk of this member hangs, or is much slower than the others"
        );
    }

    if let Some(successors) = faster {
        transfer::hand_over(shared, &successors, "its disk is slow").await;
    } else if let Some(successors) = voters.quorum_that_cannot_call() {
        transfer::hand_over(shared, &successors, "its peer port is unreachable").await;
    }
}
