//! The deadlines of all leases, in the memory of the leader.
//!
//! ```text
//!              leadership confirmed, log applied                leadership lost
//!   (no timers) ─────────────────────────────────► primary ──────────────────► (no timers)
//!               deadline = now + election timeout   │ renewal: deadline = now + TTL
//!                          + remaining TTL          │ deadline passed: revoke through the log
//! ```
//!
//! On other members there are no timers, and all requests are forwarded to the leader. etcd calls
//! the leader's lessor the primary lessor. See [`lease`](super) for checkpoints.
//!
//! etcd writes checkpoints every five minutes, and only for leases with a longer remaining TTL.

use std::{
    collections::{BTreeSet, HashMap},
    ops::Bound,
    time::Duration,
};

use catena_store::{LeaseChange, LeaseCheckpoint, LeaseView};
use parking_lot::Mutex;

use super::spread::spread;

/// A renewed lease is checkpointed for the first time after this share of its TTL. Clients renew
/// after a third.
const CHECKPOINT_DELAY_SHARE: f64 = 0.4;

/// Interval between further checkpoints, as a share of the TTL.
const CHECKPOINT_INTERVAL_SHARE: f64 = 0.05;

/// Shortest interval between two checkpoints of a lease.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The deadlines of leases. Empty while this member is not the leader.
#[derive(Default)]
pub(crate) struct Lessor {
    primary: Mutex<Option<Primary>>,
}

/// The state of the leader.
struct Primary {
    term: u64,
    timers: HashMap<i64, Timer>,
    /// Scheduled expiry checks, ordered by time.
    expiry_checks: BTreeSet<(Duration, i64)>,
    /// Scheduled checks whether a checkpoint is due, ordered by time.
    checkpoint_checks: BTreeSet<(Duration, i64)>,
    /// The time of the last expiry check. Leases with an earlier deadline can no longer be renewed.
    expired_until: Duration,
}

/// The state of one lease. Times are those of the runtime's clock.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Timer {
    ttl: Duration,
    deadline: Duration,
    checkpoint_at: Duration,
    checkpoint: CheckpointState,
    /// Number of checkpoints that were proposed in this term.
    checkpoints: u64,
    checks: ScheduledChecks,
}

/// A checkpoint that must be cleared before its lease is renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ObsoleteCheckpoint {
    pub(crate) id: i64,
    /// The number of this checkpoint. A later one is not cleared with it.
    number: u64,
}

/// When a lease is checked next. A renewal changes only the deadline, not the scheduled check,
/// which then finds the lease still valid and is scheduled again. So a renewal costs a map lookup,
/// and does not update the ordered sets.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct ScheduledChecks {
    expiry: Duration,
    checkpoint: Duration,
}

/// Whether the store contains a checkpoint of a lease.
#[derive(Clone, Copy, Debug, PartialEq)]
enum CheckpointState {
    None,
    /// A checkpoint was proposed. If its outcome is still unknown at `until`, it is assumed to be
    /// stored.
    Pending {
        until: Duration,
    },
    Stored,
}

impl Timer {
    /// Whether the lease expires, or needs a checkpoint, before the scheduled check.
    fn is_due_before_check(&self) -> bool {
        self.deadline < self.checks.expiry || self.checkpoint_at < self.checks.checkpoint
    }

    /// Called with the remaining TTL that the store contained at some time. The value may be out of
    /// date, so 0 does not prove that there is no newer checkpoint.
    fn found_in_store(&mut self, remaining_ttl_secs: i64) {
        if remaining_ttl_secs > 0 && self.checkpoint == CheckpointState::None {
            self.checkpoint = CheckpointState::Stored;
        }
    }
}

impl CheckpointState {
    fn of(remaining_ttl_secs: i64) -> Self {
        if remaining_ttl_secs > 0 {
            Self::Stored
        } else {
            Self::None
        }
    }

    /// Whether a checkpoint must be cleared before a renewal.
    fn must_be_cleared(self, now: Duration) -> bool {
        match self {
            Self::None => false,
            Self::Pending { until } => until <= now,
            Self::Stored => true,
        }
    }
}

/// The result of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// Renewed for this many seconds.
    Renewed(i64),
    /// The store contains a checkpoint, which must be cleared first.
    MustClearCheckpoint,
    /// A checkpoint is being written. Try again.
    CheckpointPending,
    /// The deadline has passed, and the lease is being revoked.
    Expired,
    /// The lessor does not know the lease. The store knows whether it exists.
    Unknown,
    /// This member is not the leader, or has not loaded the leases yet.
    NotPrimary,
}

impl Lessor {
    /// Starts managing the leases of the store in `term`. All deadlines are extended by `extend`.
    pub(crate) fn promote(&self, term: u64, now: Duration, extend: Duration, leases: &[LeaseView]) {
        let mut primary = Primary {
            term,
            timers: HashMap::with_capacity(leases.len()),
            expiry_checks: BTreeSet::new(),
            checkpoint_checks: BTreeSet::new(),
            expired_until: Duration::ZERO,
        };

        for (lease, remaining) in spread(leases) {
            let ttl = secs(lease.ttl_secs);
            primary.insert(
                lease.id,
                Timer {
                    ttl,
                    deadline: now + extend + remaining,
                    checkpoint_at: now + checkpoint_interval(ttl),
                    checkpoint: CheckpointState::of(lease.remaining_ttl_secs),
                    checkpoints: 0,
                    checks: ScheduledChecks::default(),
                },
            );
        }
        *self.primary.lock() = Some(primary);
    }

    /// Discards all deadlines.
    pub(crate) fn demote(&self) {
        *self.primary.lock() = None;
    }

    /// The term in which this member manages leases; `None` if it does not.
    pub(crate) fn term(&self) -> Option<u64> {
        self.primary.lock().as_ref().map(|primary| primary.term)
    }

    /// Applies a change of the store. Changes can arrive late. A grant is ignored if the lessor already
    /// has the lease, because an earlier renewal has added it from the store.
    pub(crate) fn apply(&self, now: Duration, change: LeaseChange) {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return;
        };

        match change {
            LeaseChange::Granted { id, ttl_secs } => {
                primary.add_if_missing(id, secs(ttl_secs), now)
            }
            LeaseChange::Revoked { id } => drop(primary.remove(id)),
            LeaseChange::Checkpointed {
                id,
                remaining_ttl_secs,
            } => {
                if let Some(timer) = primary.timers.get_mut(&id) {
                    timer.found_in_store(remaining_ttl_secs);
                }
            }
            // The caller reads all leases again, and calls `reconcile`.
            LeaseChange::Rescan => {}
        }
    }

    /// Adds leases that only the store has, and removes leases that it no longer has.
    pub(crate) fn reconcile(&self, now: Duration, leases: &[LeaseView]) {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return;
        };

        let present: HashMap<i64, &LeaseView> = leases.iter().map(|l| (l.id, l)).collect();
        let gone: Vec<i64> = primary
            .timers
            .keys()
            .filter(|id| !present.contains_key(id))
            .copied()
            .collect();
        for id in gone {
            primary.remove(id);
        }

        for lease in leases {
            primary.add_if_missing(lease.id, secs(lease.ttl_secs), now);
            if let Some(timer) = primary.timers.get_mut(&lease.id) {
                timer.found_in_store(lease.remaining_ttl_secs);
            }
        }
    }

    /// Adds a lease if it is missing here. `find_ttl_secs` looks it up in the store, while the
    /// lessor is locked. So if the lease is revoked after that, [`apply`](Self::apply) removes it.
    pub(crate) fn add_if_missing(
        &self,
        now: Duration,
        id: i64,
        find_ttl_secs: impl FnOnce() -> Option<i64>,
    ) {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return;
        };
        if primary.timers.contains_key(&id) {
            return;
        }
        if let Some(ttl_secs) = find_ttl_secs() {
            primary.add_if_missing(id, secs(ttl_secs), now);
        }
    }

    /// Renews a lease: sets its deadline to now + TTL. The deadline also moves if a checkpoint delays
    /// the answer. Otherwise, with slow writes, the next checkpoint would always be due first, and
    /// the lease would expire.
    pub(crate) fn renew(&self, now: Duration, id: i64) -> Renewal {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return Renewal::NotPrimary;
        };

        // The caller may have read the clock before the last check for expired leases.
        let now = now.max(primary.expired_until);
        let Some(timer) = primary.timers.get_mut(&id) else {
            return Renewal::Unknown;
        };

        if timer.deadline <= now {
            return Renewal::Expired;
        }

        let checkpoint_delay = timer.ttl.mul_f64(CHECKPOINT_DELAY_SHARE);
        timer.deadline = now + timer.ttl;
        timer.checkpoint_at = now + checkpoint_delay.max(CHECKPOINT_INTERVAL_MIN);
        let renewed = *timer;
        if renewed.is_due_before_check() {
            primary.insert(id, renewed);
        }

        match renewed.checkpoint {
            CheckpointState::Pending { until } if until > now => Renewal::CheckpointPending,
            CheckpointState::Pending { .. } | CheckpointState::Stored => {
                Renewal::MustClearCheckpoint
            }
            CheckpointState::None => Renewal::Renewed(renewed.ttl.as_secs() as i64),
        }
    }

    /// The checkpoints that must be cleared before the leases in `ids` are renewed.
    pub(crate) fn checkpointed(&self, now: Duration, ids: &[i64]) -> Vec<ObsoleteCheckpoint> {
        let guard = self.primary.lock();
        let Some(primary) = guard.as_ref() else {
            return Vec::new();
        };
        let obsolete = |&id: &i64| {
            let timer = primary.timers.get(&id)?;
            let is_obsolete = timer.deadline > now && timer.checkpoint.must_be_cleared(now);
            is_obsolete.then_some(ObsoleteCheckpoint {
                id,
                number: timer.checkpoints,
            })
        };
        ids.iter().filter_map(obsolete).collect()
    }

    /// The remaining TTL in whole seconds, truncated toward zero, and the term in which this member
    /// manages leases. The outer `None` means that it does not; the inner `None`, that the lease is
    /// unknown.
    pub(crate) fn remaining_secs(&self, now: Duration, id: i64) -> Option<(u64, Option<i64>)> {
        let guard = self.primary.lock();
        let primary = guard.as_ref()?;
        let remaining = primary.timers.get(&id).map(|timer| {
            let remaining = timer.deadline.as_secs_f64() - now.as_secs_f64();
            remaining.trunc() as i64
        });
        Some((primary.term, remaining))
    }

    /// All leases, ordered by deadline; `None` if this member does not manage leases.
    pub(crate) fn by_deadline(&self) -> Option<Vec<i64>> {
        // Renewals need the lock, so it is released before the sort.
        let deadlines = self.primary.lock().as_ref()?.deadlines();
        Some(sorted_ids(deadlines))
    }

    /// Up to `max` leases whose deadline has passed.
    pub(crate) fn expired(&self, now: Duration, max: usize) -> Vec<i64> {
        let mut guard = self.primary.lock();
        let expired = guard.as_mut().map(|primary| primary.expired(now, max));
        expired.unwrap_or_default()
    }

    /// Up to `max` checkpoints that are due. They are marked as pending until `until`. Schedules
    /// the next checkpoint of each lease.
    pub(crate) fn due_checkpoints(
        &self,
        now: Duration,
        until: Duration,
        max: usize,
    ) -> Vec<LeaseCheckpoint> {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return Vec::new();
        };
        let checkpoints = primary
            .due_for_checkpoint(now, max)
            .into_iter()
            .filter_map(|id| primary.checkpoint(id, now, until));
        checkpoints.collect()
    }

    /// Checkpoints of all leases, due or not.
    pub(crate) fn all_checkpoints(&self, now: Duration, until: Duration) -> Vec<LeaseCheckpoint> {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return Vec::new();
        };
        let checkpoints = sorted_ids(primary.deadlines())
            .into_iter()
            .filter_map(|id| primary.checkpoint(id, now, until));
        checkpoints.collect()
    }

    /// Called when the checkpoints were written, or when their outcome is unknown.
    pub(crate) fn checkpoints_stored(&self, checkpoints: &[LeaseCheckpoint]) {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return;
        };
        for checkpoint in checkpoints {
            if let Some(timer) = primary.timers.get_mut(&checkpoint.id) {
                timer.checkpoint = CheckpointState::of(checkpoint.remaining_ttl_secs);
            }
        }
    }

    /// Called when the checkpoints were cleared in the store. Meanwhile, a newer checkpoint of the
    /// same lease may have been proposed, which must be cleared too.
    pub(crate) fn checkpoints_cleared(&self, cleared: &[ObsoleteCheckpoint]) {
        let mut guard = self.primary.lock();
        let Some(primary) = guard.as_mut() else {
            return;
        };
        for checkpoint in cleared {
            if let Some(timer) = primary.timers.get_mut(&checkpoint.id)
                && timer.checkpoints == checkpoint.number
            {
                timer.checkpoint = CheckpointState::None;
            }
        }
    }
}

impl Primary {
    /// Adds a lease with its full TTL if it is missing.
    fn add_if_missing(&mut self, id: i64, ttl: Duration, now: Duration) {
        if self.timers.contains_key(&id) {
            return;
        }
        let timer = Timer {
            ttl,
            deadline: now + ttl,
            checkpoint_at: now + checkpoint_interval(ttl),
            checkpoint: CheckpointState::None,
            checkpoints: 0,
            checks: ScheduledChecks::default(),
        };
        self.insert(id, timer);
    }

    /// Adds or replaces a timer, and schedules its checks.
    fn insert(&mut self, id: i64, mut timer: Timer) {
        self.remove(id);
        timer.checks = ScheduledChecks {
            expiry: timer.deadline,
            checkpoint: timer.checkpoint_at,
        };
        self.expiry_checks.insert((timer.checks.expiry, id));
        self.checkpoint_checks.insert((timer.checks.checkpoint, id));
        self.timers.insert(id, timer);
    }

    fn remove(&mut self, id: i64) -> Option<Timer> {
        let timer = self.timers.remove(&id)?;
        self.expiry_checks.remove(&(timer.checks.expiry, id));
        self.checkpoint_checks
            .remove(&(timer.checks.checkpoint, id));
        Some(timer)
    }

    fn deadlines(&self) -> Vec<(Duration, i64)> {
        let timers = self.timers.iter();
        timers.map(|(id, timer)| (timer.deadline, *id)).collect()
    }

    /// Up to `max` leases whose deadline has passed, ordered by deadline.
    fn expired(&mut self, now: Duration, max: usize) -> Vec<i64> {
        self.expired_until = self.expired_until.max(now);
        let expired = self.due(
            now,
            max,
            |primary| &primary.expiry_checks,
            |timer| timer.deadline,
        );
        sorted_ids(expired)
    }

    /// Up to `max` leases whose checkpoint is due.
    fn due_for_checkpoint(&mut self, now: Duration, max: usize) -> Vec<i64> {
        let due = self.due(
            now,
            max,
            |primary| &primary.checkpoint_checks,
            |timer| timer.checkpoint_at,
        );
        due.into_iter().map(|(_, id)| id).collect()
    }

    /// Runs the scheduled checks up to `now`. Returns up to `max` leases that are due, each with
    /// its due time. Checks of leases that are not due yet are scheduled again.
    fn due(
        &mut self,
        now: Duration,
        max: usize,
        checks: impl Fn(&Self) -> &BTreeSet<(Duration, i64)>,
        at: impl Fn(&Timer) -> Duration,
    ) -> Vec<(Duration, i64)> {
        let mut due = Vec::new();
        let mut cursor = Bound::Unbounded;
        let until = Bound::Included((now, i64::MAX));
        while due.len() < max
            && let Some(&check) = checks(self).range((cursor, until)).next()
        {
            cursor = Bound::Excluded(check);
            let (_, id) = check;
            match self.timers.get(&id).copied() {
                Some(timer) if at(&timer) > now => self.insert(id, timer),
                Some(timer) => due.push((at(&timer), id)),
                None => {}
            }
        }
        due
    }

    /// Creates a checkpoint with the remaining TTL, rounded up, and schedules the next one. `None`
    /// if the lease has expired.
    fn checkpoint(&mut self, id: i64, now: Duration, until: Duration) -> Option<LeaseCheckpoint> {
        let mut timer = self.timers.get(&id).copied()?;
        let remaining = timer.deadline.checked_sub(now);
        timer.checkpoint_at = now + checkpoint_interval(timer.ttl);
        if remaining.is_some() {
            timer.checkpoint = CheckpointState::Pending { until };
            timer.checkpoints += 1;
        }
        self.insert(id, timer);
        let remaining = remaining?;
        let whole = i64::try_from(remaining.as_secs()).ok()?;
        Some(LeaseCheckpoint {
            id,
            remaining_ttl_secs: whole + i64::from(remaining.subsec_nanos() > 0),
        })
    }
}

/// The ids of leases, ordered by deadline and then by id.
fn sorted_ids(mut deadlines: Vec<(Duration, i64)>) -> Vec<i64> {
    deadlines.sort_unstable();
    deadlines.into_iter().map(|(_, id)| id).collect()
}

pub(super) fn secs(secs: i64) -> Duration {
    Duration::from_secs(u64::try_from(secs).unwrap_or_default())
}

fn checkpoint_interval(ttl: Duration) -> Duration {
    ttl.mul_f64(CHECKPOINT_INTERVAL_SHARE)
        .max(CHECKPOINT_INTERVAL_MIN)
}
