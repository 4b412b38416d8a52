//! The operator of the cluster: adds, promotes, removes and replaces members, transfers leadership
//! and defragments.

use std::{sync::Arc, time::Duration};

use catena_raft::{MemberError, PlaceError, PlaceRequest};
use catena_store::Member;

use super::{Cluster, Process};
use crate::{
    clients::{WitnessProgress, run_witness, with_timeout},
    disk::Crash,
    sim::{self, Event, SimRng, count_event},
};

/// Time limit of an operation.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Time limit for the removal of a damaged member, whatever other faults there are.
const REPLACED_WITHIN: Duration = Duration::from_secs(120);

/// Longest time for which a removed member keeps running.
const REMOVED_MAX: Duration = Duration::from_millis(1500);

/// Changes the cluster as an operator would.
#[derive(Clone)]
pub(crate) struct Operator {
    pub(crate) cluster: Cluster,
    pub(crate) rng: SimRng,
    pub(crate) seen: WitnessProgress,
}

impl Operator {
    /// Executes random operations until `done` returns true.
    pub(crate) async fn run(&self, done: impl Fn() -> bool) {
        while !done() {
            sim::sleep(Duration::from_millis(500 + self.rng.below(2500))).await;
            self.tidy().await;

            let first = self.cluster.settings().members;
            let now = self.cluster.ids().len();
            match self.rng.below(10) {
                0..2 => self.move_leader().await,
                2..4 => self.defragment().await,
                4..7 if now < first + 2 => {
                    self.grow(self.rng.once_in(2)).await;
                }
                7..10 if now > first => self.shrink().await,
                _ => {}
            }
        }
    }

    /// Returns a random running member.
    fn any(&self) -> Option<Arc<Process>> {
        let running = self.cluster.running();
        (!running.is_empty()).then(|| self.rng.pick(&running).clone())
    }

    async fn move_leader(&self) {
        let Some(leader) = self.cluster.leader() else {
            return;
        };
        let to = *self.rng.pick(&self.cluster.ids());
        let serving = leader.clone();
        let moved = leader.call(async move { serving.core.move_leader(to).await });
        let moved = with_timeout(TIMEOUT, moved).await.flatten();
        sim::trace(|| format!("leadership to {to:x}: {moved:?}"));
        if moved == Some(Ok(())) && to != leader.id {
            count_event(Event::LeaderMoved);
        }
    }

    async fn defragment(&self) {
        let Some(process) = self.any() else {
            return;
        };
        let node = process.node.clone();
        let done = process.call(async move { node.defragment().await });
        if let Some(Ok(())) = with_timeout(TIMEOUT, done).await.flatten() {
            count_event(Event::Defragmented);
        }
    }

    /// Adds a member, as a voter or first as a learner, and starts it. Returns whether that
    /// succeeded.
    async fn grow(&self, learner: bool) -> bool {
        let Some(via) = self.any() else {
            return false;
        };

        let url = format!("http://x{}:2380", self.rng.below(1 << 40));
        let node = via.node.clone();
        let add = via.call(async move {
            match learner {
                true => node.add_learner(vec![url]).await,
                false => node.add_member(vec![url]).await,
            }
        });
        let added = with_timeout(TIMEOUT, add).await.flatten();
        sim::trace(|| format!("operator adds a member: {added:?}"));

        let Some(Ok((Member { id, .. }, _))) = added else {
            return false;
        };

        count_event(Event::MemberAdded);
        self.start_new(id).await;
        if learner {
            self.promote(id).await;
        }
        true
    }

    async fn promote(&self, id: u64) {
        let end = sim::now() + TIMEOUT;
        while sim::now() < end {
            sim::sleep(Duration::from_millis(100)).await;
            let Some(via) = self.any() else {
                continue;
            };
            let node = via.node.clone();
            let promote = via.call(async move { node.promote_member(id).await });
            match with_timeout(TIMEOUT, promote).await.flatten() {
                Some(Ok(_)) => return count_event(Event::MemberPromoted),
                Some(Err(MemberError::NotFound | MemberError::NotLearner)) => return,
                Some(Err(_)) | None => {}
            }
        }
    }

    async fn shrink(&self) {
        let ids = self.cluster.ids();
        let id = *self.rng.pick(&ids);
        // The replacement of a damaged member needs a quorum of the others.
        if !self.cluster.has_damaged_member() || self.cluster.invariants().staying_voters() > 3 {
            self.remove(id).await;
        }
    }

    /// Replaces a member whose disk is damaged.
    pub(crate) async fn replace(&self, id: u64) {
        if self.rng.once_in(2) && self.heal(id).await {
            return;
        }

        let end = sim::now() + REPLACED_WITHIN;
        while self.cluster.ids().contains(&id) {
            assert!(
                sim::now() < end,
                "member {id:x}, which is damaged, cannot be removed"
            );
            self.remove(id).await;
            self.tidy().await;
            sim::sleep(Duration::from_millis(200)).await;
        }

        if self.grow(false).await {
            count_event(Event::MemberReplaced);
        }
    }

    /// Lets a member ask for a new id, as `--auto-heal` does. Returns whether it has got one in time.
    async fn heal(&self, id: u64) -> bool {
        let Some(old) = self
            .any()
            .and_then(|process| process.node.reader().member(id))
        else {
            return false;
        };

        let request = PlaceRequest {
            peer_urls: old.peer_urls,
            new_id: 1 + self.rng.below(1 << 60),
            old_ids: None,
        };

        self.cluster.invariants().expect_removal(id);
        self.cluster.crash(id, Crash::Kill);

        let end = sim::now() + 3 * TIMEOUT;
        while let Some(via) = self.any().filter(|_| sim::now() < end) {
            let (node, mut request) = (via.node.clone(), request.clone());
            request.old_ids = Some((node.cluster_id(), id));
            let answer = via.call(async move { node.grant_place(&request).await });
            let answer = with_timeout(TIMEOUT, answer).await.flatten();
            sim::trace(|| format!("member {id:x} asks for a place: {answer:?}"));

            match answer {
                Some(Ok(place)) => {
                    assert_ne!(place.member_id, id, "a member without data keeps its id");
                    self.cluster.remove(id);
                    self.start_new(place.member_id).await;
                    count_event(Event::MemberHealed);
                    return true;
                }
                Some(Err(PlaceError::NotListed)) => return false,
                Some(Err(_)) | None => sim::sleep(Duration::from_millis(100)).await,
            }
        }
        false
    }

    async fn start_new(&self, id: u64) {
        self.cluster.build(id, None);
        sim::spawn(run_witness(self.cluster.clone(), id, self.seen.clone()));
        self.cluster.must_start(id).await;
    }

    /// Removes a member, and stops its machine a little later.
    async fn remove(&self, id: u64) {
        let Some(via) = self.any() else {
            return;
        };
        let node = via.node.clone();
        self.cluster.invariants().expect_removal(id);
        let remove = via.call(async move { node.remove_member(id).await });
        let removed = with_timeout(TIMEOUT, remove).await.flatten();
        sim::trace(|| format!("operator removes {id:x}: {removed:?}"));
        if let Some(Ok(_)) = removed {
            count_event(Event::MemberRemoved);
            self.switch_off(id).await;
        }
    }

    async fn switch_off(&self, id: u64) {
        if self.cluster.ids().contains(&id) {
            sim::sleep(self.rng.micros(REMOVED_MAX.as_micros() as u64)).await;
            self.cluster.remove(id);
        }
    }

    /// Completes changes whose outcome was unknown: removes members that have no machine, and stops
    /// machines whose members were removed.
    pub(crate) async fn tidy(&self) {
        let running = self.cluster.running();
        let furthest = running.iter().max_by_key(|process| process.state().0);
        let Some(furthest) = furthest else {
            return;
        };
        let members = furthest.node.reader().members();
        let ids = self.cluster.ids();
        for id in members.present.keys().filter(|id| !ids.contains(id)) {
            self.remove(*id).await;
        }
        for id in ids.iter().filter(|id| members.removed.contains(id)) {
            self.switch_off(*id).await;
        }
    }

    /// Whether the member list and the machines match.
    pub(crate) fn is_tidy(&self) -> bool {
        let ids = self.cluster.ids();
        self.cluster.running().iter().all(|process| {
            let members = process.node.reader().members();
            members.present.keys().copied().eq(ids.iter().copied())
        })
    }
}
