//! [`HistoryGuard`]: what a member knows about its own history and that of its peers.

use std::{collections::BTreeMap, time::Duration};

use catena_runtime::{Disk, Runtime};
use catena_store::Position;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    LogOrder, OrderError,
    records::{self, RollbackRecord},
    terms::AppliedTerms,
};
use crate::{
    Remedy, Rollback, StartError, StopCause,
    data_dir::{DataDirPaths, small_file},
    node::StopSignal,
    runtime::blocking,
};

/// An entry that a member has had on its disk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Acknowledged {
    /// No leader can have removed it since.
    Committed(Position),
    /// The member has acknowledged it to the leader of `term`. Only a later leader may remove it.
    Matched { term: u64, entry: Position },
}

/// The result of the last exchange of reports with a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerKind {
    SameHistory,
    OtherHistory,
}

/// Whether a message of a leader may be passed to openraft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderCheck {
    Pass,
    /// The leader has a successor, which this member has missed or forgotten.
    Outdated,
    /// The leader's log lacks entries that this member has applied.
    OtherHistory,
}

pub(crate) struct HistoryGuard {
    runtime: Runtime,
    paths: DataDirPaths,
    stop: StopSignal,
    is_restored: bool,
    state: Mutex<State>,
    /// Held while a fault is saved, so that no other task proceeds as if it were saved already.
    saving: tokio::sync::Mutex<()>,
    /// openraft's conformance tests write in any order.
    #[cfg(test)]
    pub(crate) is_lenient: bool,
}

#[derive(Default)]
struct State {
    order: LogOrder,
    terms: AppliedTerms,
    has_unsaved_terms: bool,
    /// The last entry that another member has reported as committed.
    cluster_committed: Option<Position>,
    rollback: Option<RollbackRecord>,
    /// When this process detected the rollback. A restored VM may have a wrong wall clock.
    rollback_detected: Option<Duration>,
    peers: BTreeMap<u64, PeerKind>,
}

impl State {
    /// A log that ends before the floor may lack acknowledged writes.
    fn vote_floor(&self) -> Option<Position> {
        let forgotten = self.rollback.map(|rollback| rollback.floor);
        forgotten.max(self.cluster_committed)
    }

    fn is_outdated(&self, term: u64) -> bool {
        self.vote_floor().is_some_and(|floor| term < floor.term)
    }
}

impl HistoryGuard {
    /// Reads the records of a member whose log and engine are open.
    pub(crate) fn open(
        runtime: Runtime,
        paths: DataDirPaths,
        stop: StopSignal,
        order: LogOrder,
    ) -> Result<Self, StartError> {
        let disk = runtime.disk.as_ref();
        let mut state = State {
            order,
            terms: records::read(disk, &paths.terms())?.unwrap_or_default(),
            rollback: records::read(disk, &paths.rollback())?,
            ..State::default()
        };
        if let Some(applied) = order.applied {
            state.has_unsaved_terms = state.terms.record(applied, None);
        }

        Ok(Self {
            is_restored: disk.exists(&paths.restored()),
            runtime,
            paths,
            stop,
            state: Mutex::new(state),
            saving: tokio::sync::Mutex::default(),
            #[cfg(test)]
            is_lenient: false,
        })
    }

    /// A guard that refuses no write, with its files in `dir`.
    #[cfg(test)]
    pub(crate) fn lenient(dir: &std::path::Path) -> std::sync::Arc<Self> {
        let runtime = Runtime::system();
        let paths = DataDirPaths::new(dir);
        runtime.disk.create_dir_all(paths.member()).unwrap();
        let guard = Self::open(runtime, paths, StopSignal::new(), LogOrder::default()).unwrap();
        std::sync::Arc::new(Self {
            is_lenient: true,
            ..guard
        })
    }

    /// Whether the data directory was created from a snapshot file.
    pub(super) fn is_restored(&self) -> bool {
        self.is_restored
    }

    pub(crate) fn order(&self) -> LogOrder {
        self.state.lock().order
    }

    /// Checks and records a write before it happens. A refusal stops the member.
    pub(crate) fn advance(
        &self,
        write: impl FnOnce(&mut LogOrder) -> Result<(), OrderError>,
    ) -> std::io::Result<()> {
        let Err(error) = write(&mut self.state.lock().order) else {
            return Ok(());
        };
        #[cfg(test)]
        if self.is_lenient {
            return Ok(());
        }
        self.stop.set(StopCause::Wal {
            what: error.to_string(),
            remedy: Remedy::Replace,
        });
        Err(std::io::Error::other(error))
    }

    pub(crate) fn record_purge(&self, upto: Position) {
        self.state.lock().order.purge(upto);
    }

    /// Records an applied entry, or the last entry of an installed snapshot.
    pub(crate) fn record_applied(&self, entry: Position, batch_id: Option<u64>) {
        let state = &mut *self.state.lock();
        state.order.applied = Some(entry);
        state.has_unsaved_terms |= state.terms.record(entry, batch_id);
    }

    pub(super) fn terms(&self) -> AppliedTerms {
        self.state.lock().terms.clone()
    }

    /// Saves the applied terms if a restart could not derive them. This must precede each flush of
    /// the engine, and happens about twice in a term.
    pub(crate) async fn save_terms(&self) -> Result<(), StartError> {
        if !std::mem::take(&mut self.state.lock().has_unsaved_terms) {
            return Ok(());
        }
        let terms = self.terms();
        self.save(move |disk, paths| records::write(disk, &paths.terms(), &terms))
            .await
    }

    pub(super) fn differs_from(&self, other: &AppliedTerms) -> bool {
        self.state.lock().terms.differs_from(other)
    }

    pub(crate) fn peer_kind(&self, id: u64) -> Option<PeerKind> {
        self.state.lock().peers.get(&id).copied()
    }

    /// Returns whether the kind has changed.
    pub(super) fn set_peer_kind(&self, id: u64, kind: PeerKind) -> bool {
        self.state.lock().peers.insert(id, kind) != Some(kind)
    }

    pub(crate) fn learn_committed(&self, entry: Option<Position>) {
        let mut state = self.state.lock();
        state.cluster_committed = state.cluster_committed.max(entry);
    }

    /// The number of entries that this member knows to be committed, and has not applied.
    pub(crate) fn lag(&self) -> u64 {
        let state = self.state.lock();
        let count = |last: Option<Position>| last.map_or(0, |last| last.index.saturating_add(1));
        let committed = state.cluster_committed.max(state.order.committed);
        count(committed).saturating_sub(count(state.order.applied))
    }

    /// Whether this member may help a log that ends with `last` to win an election. The log may be
    /// its own.
    pub(crate) fn may_lead(&self, last: Option<Position>) -> bool {
        let state = self.state.lock();
        let has_other_history = last.is_some_and(|last| state.terms.contradicts(last));
        last >= state.vote_floor() && !has_other_history
    }

    /// Whether a later term than that of this member's vote is known to have had a leader.
    pub(crate) fn is_vote_outdated(&self) -> bool {
        let state = self.state.lock();
        state.is_outdated(state.order.term())
    }

    /// Checks a message of the leader of `term`, which names these entries of its log.
    pub(crate) fn check_leader(
        &self,
        term: u64,
        mut entries: impl Iterator<Item = Position>,
    ) -> LeaderCheck {
        let state = self.state.lock();
        if term < state.order.term() {
            // openraft answers with its higher vote, which deposes the sender.
            LeaderCheck::Pass
        } else if state.is_outdated(term) || state.terms.last().is_some_and(|last| term < last.term)
        {
            LeaderCheck::Outdated
        } else if entries.any(|entry| state.terms.contradicts(entry)) {
            LeaderCheck::OtherHistory
        } else {
            LeaderCheck::Pass
        }
    }

    /// Returns whether this member has lost an entry. If so, the vote floor is saved first.
    /// `at_most` is the last entry whose commit may depend on this member.
    pub(crate) async fn detect_rollback(
        &self,
        acknowledged: Acknowledged,
        at_most: Option<Position>,
    ) -> bool {
        let order = self.order();
        let entry = match acknowledged {
            Acknowledged::Matched { term, .. } if term < order.term() => return false,
            Acknowledged::Matched { entry, .. } | Acknowledged::Committed(entry) => entry,
        };
        if order.last() >= Some(entry) {
            return false;
        }

        let _one_at_a_time = self.saving.lock().await;
        let record = RollbackRecord {
            floor: entry.max(at_most.unwrap_or(entry)),
            unix_secs: self.runtime.clock.unix_secs(),
        };
        {
            let mut state = self.state.lock();
            if state.rollback.is_some_and(|known| known.floor >= entry) {
                return true;
            }
            state.rollback = Some(record);
            state.rollback_detected = Some(self.runtime.clock.now());
        }
        tracing::warn!(
            last_index = order.last().map(|last| last.index),
            acknowledged_index = entry.index,
            "this member has returned with an earlier state of its disk; until it has caught up, it \
             votes only for members that have the lost entries"
        );
        let saved = self.save(move |disk, paths| records::write(disk, &paths.rollback(), &record));
        if let Err(error) = saved.await {
            self.stop.set(StopCause::Store {
                what: error.to_string(),
                remedy: error.remedy(),
            });
        }
        true
    }

    pub(crate) fn rollback(&self) -> Option<Rollback> {
        let clock = &self.runtime.clock;
        let state = self.state.lock();
        let record = state.rollback?;
        let age = match state.rollback_detected {
            Some(detected) => clock.now().saturating_sub(detected),
            None => Duration::from_secs(clock.unix_secs().abs_diff(record.unix_secs)),
        };
        Some(Rollback {
            age,
            is_pending: state.order.last() < Some(record.floor),
        })
    }

    /// Refuses `--force-new-cluster` on a member that knows that another one has later writes.
    pub(crate) fn check_may_force(&self) -> Result<(), StartError> {
        if !self.rollback().is_some_and(|rollback| rollback.is_pending) {
            return Ok(());
        }
        Err(StartError::DataDir {
            path: self.paths.rollback(),
            what: "this member has returned with an earlier state of its disk, and lacks \
                   acknowledged writes: use --force-new-cluster on another member; to give up \
                   those writes, delete this file"
                .to_owned(),
            remedy: Remedy::SEE_MESSAGE,
        })
    }

    /// Stops the member, and keeps it from starting with this data again.
    pub(crate) async fn stop_as_diverged(&self, cause: &str) {
        let _one_at_a_time = self.saving.lock().await;
        if self.stop.get().is_some() {
            return;
        }

        let what = format!(
            "{cause}; keep its files, which may have the only copy of some writes \
             (docs/store/rollbacks.md)"
        );

        let stop = self.stop.clone();
        // The member must stop even if the caller is cancelled, so both steps are one task.
        self.save(move |disk, paths| {
            if let Err(error) = small_file::replace(disk, &paths.diverged(), what.as_bytes()) {
                tracing::warn!(%error, "cannot record that the data of this member differs");
            }
            stop.set(StopCause::Store {
                what,
                remedy: Remedy::Replace,
            });
        })
        .await;
    }

    async fn save<T: Send + 'static>(
        &self,
        write: impl FnOnce(&dyn Disk, &DataDirPaths) -> T + Send + 'static,
    ) -> T {
        let disk = self.runtime.disk.clone();
        let paths = self.paths.clone();
        blocking(&self.runtime, "save history", move || {
            write(disk.as_ref(), &paths)
        })
        .await
    }
}
