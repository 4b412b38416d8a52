//! The state of the disks: what a member would find after a power loss at this moment.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use catena_raft::{
    StartError, VoteRecord,
    log_contents::{LogContents, LoggedEntry},
};
use catena_runtime::{BoxFuture, Clock, Runtime, Task, Tasks};
use catena_store::Position;
use futures_util::future;

use super::entries::{Entries, checksum};
use crate::{
    cluster::{Cluster, DATA_DIR, LOG_DIR},
    disk::SimDisk,
    sim::SimRng,
};

/// Everything seen on the disks so far.
#[derive(Default)]
pub(super) struct Disks {
    /// The checksum of the commands of each entry, and the term of the entry before it.
    entries: BTreeMap<Position, (u32, Option<u64>)>,
    /// The last durable state of each member.
    durable: BTreeMap<u64, Durable>,
    /// The last entry in the durable state of each member's engine.
    engines: BTreeMap<u64, Position>,
}

#[derive(Clone, Copy, Default)]
struct Durable {
    vote: Option<VoteRecord>,
    purged: Option<Position>,
    /// The term in which the member was leader at that time, and its last entry then.
    led: Option<(u64, Position)>,
}

/// The durable logs of the members. Members with a corrupted disk count as if they had every entry,
/// because what they acknowledged was durable once. So do members that have not caught up after a
/// rollback.
#[derive(Default)]
struct DurableLogs {
    readable: BTreeMap<u64, LogContents>,
    corrupted: BTreeSet<u64>,
}

impl DurableLogs {
    /// Reads the logs of some members. A disk that is not corrupted must be readable at any moment.
    fn read(cluster: &Cluster, ids: impl IntoIterator<Item = u64>) -> Self {
        let mut logs = Self::default();
        for id in ids {
            if !cluster.has(id) {
                continue;
            }
            if cluster.is_corrupted(id) {
                logs.corrupted.insert(id);
                continue;
            }

            match durable_log(&cluster.disk(id)) {
                Ok(log) => {
                    if log.last() < cluster.forgotten(id) {
                        logs.corrupted.insert(id);
                    }
                    logs.readable.insert(id, log);
                }
                Err(error) => {
                    panic!(
                        "simulation invariant 11: after a power cut member {id:x} would not start: {error}"
                    )
                }
            }
        }
        logs
    }
}

/// The durable log of a disk; empty for a host on which no member has started.
fn durable_log(disk: &SimDisk) -> Result<LogContents, StartError> {
    let dir = Path::new(DATA_DIR);
    let image = Arc::new(disk.image(&dir.join(LOG_DIR)));
    let disk = image.mount();
    if !disk.exists(&dir.join(LOG_DIR)) {
        return Ok(LogContents::default());
    }
    let runtime = Runtime {
        clock: Arc::new(StoppedClock),
        disk,
        random: Arc::new(SimRng::constant()),
        tasks: Arc::new(NoTasks),
    };
    LogContents::read(&runtime, dir)
}

/// Checks that a vote is durable before it is sent. Otherwise the member could vote again after a
/// crash.
pub(super) fn check_vote(disk: &SimDisk, id: u64, vote: VoteRecord) {
    // A corrupted disk may be unreadable. Its member does not start then.
    if let Ok(log) = durable_log(disk) {
        let reaches = |durable: VoteRecord| {
            durable.term > vote.term
                || durable.term == vote.term && durable.candidate == vote.candidate
        };
        assert!(
            log.vote.is_some_and(reaches),
            "simulation invariant 2: {vote:?} of member {id:x} is not durable; the durable vote is {:?}",
            log.vote
        );
    }
}

/// Checks that the log has an entry which the engine has made durable. Otherwise the log would
/// continue after a gap when the member restarts.
pub(super) fn check_engine(disk: &SimDisk, id: u64, last: Position) {
    // If all writes are durable, there is nothing to check.
    if disk.is_durable(&Path::new(DATA_DIR).join(LOG_DIR)) {
        return;
    }
    // A corrupted disk may be unreadable. Its member does not start then.
    if let Ok(log) = durable_log(disk) {
        assert!(
            log.holds(last),
            "simulation invariant 11: the engine of member {id:x} has {last:?}, and its log ends at {:?}",
            log.last()
        );
    }
}

/// A clock that stands still: the log is read at one moment.
struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn unix_secs(&self) -> u64 {
        0
    }

    fn sleep(&self, _duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(future::pending())
    }
}

/// Runs no tasks: a read needs none.
struct NoTasks;

impl Tasks for NoTasks {
    fn spawn(&self, _name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        Task::wrap(future).0
    }

    fn spawn_thread(&self, _name: &'static str, future: BoxFuture<'static, ()>) {
        drop(future);
    }

    fn blocking(
        &self,
        _name: &'static str,
        work: Box<dyn FnOnce() + Send>,
    ) -> BoxFuture<'static, ()> {
        work();
        Box::pin(future::ready(()))
    }
}

impl Disks {
    /// Compares each disk with all others, and with its previous state.
    pub(super) fn check(&mut self, cluster: &Cluster, entries: &Entries) {
        let running = cluster.running().into_iter();
        let applied: Vec<_> = running
            .filter_map(|process| Some((process.id, process.node.reader().applied()?)))
            .collect();

        // Voters at that time may have been removed since. Their disks still count.
        let voted = applied
            .iter()
            .flat_map(|(_, at)| entries.voters_at(at.index));
        let ids: BTreeSet<_> = cluster.ids().into_iter().chain(voted).collect();
        let logs = DurableLogs::read(cluster, ids);
        for (id, log) in &logs.readable {
            self.check_entries(*id, log, entries);
            self.check_progress(cluster, *id, log);
        }

        for (id, applied) in applied {
            check_durable(&logs, entries, id, applied);
        }
    }

    fn check_entries(&mut self, id: u64, log: &LogContents, committed: &Entries) {
        let mut before = log.purged;
        for LoggedEntry {
            position, commands, ..
        } in &log.entries
        {
            let checksum = checksum(commands);
            let seen = (checksum, before.map(|before| before.term));
            let known = *self.entries.entry(*position).or_insert(seen);
            assert!(
                known == seen,
                "simulation invariant 3: {position:?} on member {id:x} is {seen:?} and elsewhere {known:?}"
            );
            assert!(
                !committed.contradicts(*position, checksum),
                "simulation invariant 7: {position:?} on member {id:x} is not what was applied"
            );
            before = Some(*position);
        }
    }

    fn check_progress(&mut self, cluster: &Cluster, id: u64, log: &LogContents) {
        let before = self.durable.get(&id).copied().unwrap_or_default();
        let engine = self.engines.get(&id).copied();
        assert!(
            cluster.process(id).is_none() || log.purged <= engine,
            "simulation invariant 9: the log of member {id:x} is purged to {:?}, and its engine has {engine:?}",
            log.purged
        );

        let term = |vote: Option<VoteRecord>| vote.map(|vote| vote.term);
        assert!(
            term(log.vote) >= term(before.vote),
            "simulation invariant 8: the vote of member {id:x} goes back from {:?} to {:?}",
            before.vote,
            log.vote
        );
        assert!(
            log.purged >= before.purged,
            "simulation invariant 8: the purged index of member {id:x} goes back"
        );

        let leads = cluster.process(id).and_then(|process| process.led_term());
        if let Some((term, last)) = before.led
            && leads == Some(term)
        {
            assert!(
                log.holds(last),
                "simulation invariant 4: member {id:x} leads {term} and has lost {last:?}"
            );
        }

        let led = leads.and_then(|term| Some((term, log.last()?)));
        let now = Durable {
            vote: log.vote,
            purged: log.purged,
            led,
        };
        self.durable.insert(id, now);
    }

    pub(super) fn forget(&mut self, id: u64) {
        self.durable.remove(&id);
        self.engines.remove(&id);
    }

    /// Records that the engine of a member has made an entry durable.
    pub(super) fn record_engine(&mut self, id: u64, last: Position) {
        let engine = self.engines.entry(id).or_insert(last);
        *engine = last.max(*engine);
    }

    /// Records the last entry that a starting member found in its engine.
    pub(super) fn record_start(&mut self, id: u64, applied: Position) {
        self.record_engine(id, applied);
    }

    /// Checks that everything one member has applied, and may have responded to, is durable.
    pub(super) fn check_response(&self, cluster: &Cluster, entries: &Entries, id: u64) {
        let Some(applied) = cluster
            .process(id)
            .and_then(|process| process.node.reader().applied())
        else {
            return;
        };
        let voters = entries.voters_from(applied.index).flatten();
        let ids: BTreeSet<_> = voters.chain(cluster.ids()).collect();
        let logs = DurableLogs::read(cluster, ids);
        check_durable(&logs, entries, id, applied);
    }

    /// Checks that a new leader has all entries committed before its term.
    pub(super) fn check_leader(
        &self,
        cluster: &Cluster,
        entries: &Entries,
        term: u64,
        leader: u64,
    ) {
        let Some(committed) = entries.last_before(term) else {
            return;
        };
        let logs = DurableLogs::read(cluster, [leader]);
        let Some(log) = logs.readable.get(&leader) else {
            return;
        };
        let overtaken = log.vote.is_none_or(|vote| vote.term != term);
        assert!(
            overtaken || log.holds(committed),
            "simulation invariant 5: member {leader:x} leads {term} without {committed:?}"
        );
    }
}

/// Checks that a quorum would still have an entry after a power loss of all members. The quorum may
/// be one of the voters at that entry or of any later configuration: a configuration applies as
/// soon as it is in the leader's log, and commits earlier entries too. That may be before any disk
/// has the configuration, so a change that the operator has requested counts too.
fn check_durable(logs: &DurableLogs, entries: &Entries, applied_by: u64, applied: Position) {
    let holds = logs.readable.iter().filter(|(_, log)| log.holds(applied));
    let holds = holds.map(|(id, _)| *id);
    let durable: BTreeSet<_> = holds.chain(logs.corrupted.iter().copied()).collect();
    let logged = logs.readable.values().flat_map(|log| &log.entries);
    let later = logged.filter(|entry| entry.position > applied);
    let later = later.filter_map(|entry| entry.voters.clone());
    let voters = entries.voters_from(applied.index).chain(later);
    let voters: Vec<_> = voters.chain(entries.requested_voters(&durable)).collect();
    let last = |(id, log): (&u64, &LogContents)| format!("{id:x}: {:?}", log.last());
    assert!(
        voters.iter().any(|voters| is_quorum(&durable, voters)),
        "simulation invariant 6: {applied:?}, applied by member {applied_by:x}, is durable on {durable:?} of {voters:?}; logs end at {:?}",
        logs.readable.iter().map(last).collect::<Vec<_>>()
    );
}

/// Whether `of` contains a majority of `voters`.
fn is_quorum(of: &BTreeSet<u64>, voters: &BTreeSet<u64>) -> bool {
    2 * of.intersection(voters).count() > voters.len()
}
