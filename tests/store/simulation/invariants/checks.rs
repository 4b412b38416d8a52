//! The state that all observers share, and the checks between two steps.

use std::sync::Arc;

use catena_store::Options;
use parking_lot::Mutex;

use super::{
    access::Access, disks::Disks, entries::Entries, observer::MemberObserver, states::States,
    tasks::ProcessTasks, votes::Votes,
};
use crate::{
    cluster::{Cluster, PauseControl},
    disk::SimDisk,
    sim::{Event, count_event},
};

#[derive(Default)]
pub(super) struct Inner {
    pub(super) access: Mutex<Access>,
    pub(super) votes: Mutex<Votes>,
    pub(super) entries: Mutex<Entries>,
    pub(super) disks: Mutex<Disks>,
    pub(super) states: Mutex<States>,
    pub(super) tasks: Mutex<ProcessTasks>,
}

/// The observed state of a cluster. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Invariants(pub(super) Arc<Inner>);

impl Invariants {
    /// For a cluster with these initial members.
    pub(crate) fn new(initial: impl Iterator<Item = u64>) -> Self {
        let invariants = Self::default();
        invariants
            .0
            .entries
            .lock()
            .set_initial_voters(initial.collect());
        invariants
    }

    /// The observer of a new process of a member.
    pub(crate) fn observer(
        &self,
        id: u64,
        disk: Arc<SimDisk>,
        store: Options,
    ) -> Arc<MemberObserver> {
        Arc::new(MemberObserver::new(id, disk, store, self.clone()))
    }

    /// Records a new process. `tasks` lists its running tasks.
    pub(crate) fn add_process(&self, id: u64, process_number: u64, tasks: PauseControl) {
        self.0.tasks.lock().add((id, process_number), tasks);
    }

    /// Whether all tasks of all ended processes have ended.
    pub(crate) fn ended_are_gone(&self, cluster: &Cluster) -> bool {
        self.0.tasks.lock().ended_are_gone(cluster)
    }

    /// Records that the operator requests the removal of a member.
    pub(crate) fn expect_removal(&self, id: u64) {
        self.0.entries.lock().leaving.insert(id);
    }

    /// Whether the member has been removed from the cluster.
    pub(crate) fn is_removed(&self, id: u64) -> bool {
        !self.0.entries.lock().voters().contains(&id)
    }

    /// The number of voters whose removal the operator has never requested.
    pub(crate) fn staying_voters(&self) -> usize {
        let entries = self.0.entries.lock();
        entries.voters().difference(&entries.leaving).count()
    }

    /// Forgets the votes and the durable state of a member whose disk was put back.
    pub(crate) fn forget(&self, id: u64) {
        self.0.votes.lock().forget(id);
        self.0.disks.lock().forget(id);
    }

    /// The highest term in which a member has voted.
    pub(crate) fn highest_term(&self) -> u64 {
        self.0.votes.lock().highest_term()
    }

    /// The number of terms that had a leader.
    pub(crate) fn led_terms(&self) -> usize {
        self.0.votes.lock().elected.len()
    }

    /// Checks members and disks.
    pub(crate) fn check(&self, cluster: &Cluster) {
        self.0.disks.lock().check(cluster, &self.0.entries.lock());
        self.0.states.lock().check(cluster);
        self.0.tasks.lock().check(cluster);
    }

    /// Checks after a response that everything its member has applied is durable.
    pub(crate) fn check_response(&self, cluster: &Cluster, id: u64) {
        let entries = self.0.entries.lock();
        self.0.disks.lock().check_response(cluster, &entries, id);
    }

    /// Checks after elections that each new leader has all entries committed before its term.
    pub(crate) fn check_new_leaders(&self, cluster: &Cluster) {
        let elected = std::mem::take(&mut self.0.votes.lock().new_leaders);
        for (term, leader) in elected {
            count_event(Event::LeaderChange);
            let entries = self.0.entries.lock();
            self.0
                .disks
                .lock()
                .check_leader(cluster, &entries, term, leader);
        }
    }
}
