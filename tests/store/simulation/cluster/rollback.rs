//! Puts the disk of a member back at a moment when no acknowledged write may be lost by it.
//!
//! M10 holds once the loss is known. So the member's first contact after the rollback is a leader
//! that knows of a lost entry. All other faults go on, and can remove that leader at once.

use bytes::Bytes;
use catena_raft::Node;
use catena_runtime::NetError;
use catena_store::Position;

use super::{Cluster, Process};
use crate::disk::SimDisk;

/// The report of a leader, which a member receives when it starts.
#[derive(Clone)]
pub(super) struct FirstContact {
    leader: u64,
    method: u32,
    body: Bytes,
}

impl FirstContact {
    async fn capture(leader: &Process, to: u64) -> Self {
        let mut captured = None;
        let call = |method, body| {
            captured = Some(Self {
                leader: leader.id,
                method,
                body,
            });
            async { Err(NetError::Timeout) }
        };
        let _unanswered = leader.introducer.introduce(to, false, call).await;
        captured.expect("a running member sends a report")
    }

    pub(super) async fn deliver(self, node: &Node) {
        // A member that has caught up may know that the sender was removed.
        let _may_be_refused = node
            .service()
            .call(self.leader, self.method, self.body)
            .await;
    }
}

/// Rolls a follower back to `image`, which has at most `entries` entries. Returns false if this is not
/// the moment for it.
pub(super) async fn try_to_roll_back(
    cluster: &Cluster,
    id: u64,
    image: &SimDisk,
    entries: u64,
) -> bool {
    let (Some(leader), Some(follower)) = (cluster.leader(), cluster.process(id)) else {
        return false;
    };
    let status = leader.node.status();
    let matched = status
        .peers
        .iter()
        .find(|peer| peer.id == id)
        .and_then(|peer| peer.matched);
    let has_committed = leader
        .state()
        .0
        .is_some_and(|applied| applied.term == status.term);
    let knows_loss =
        has_committed && matched > Some(entries + 1) && matched >= Some(status.applied);
    // A forgotten vote of a later term could give that term a second leader.
    let follows = cluster.invariants().highest_term() == status.term
        && follower.node.status().term == status.term;
    let is_minority = !cluster.has_damaged_member() && cluster.invariants().staying_voters() >= 3;
    if !knows_loss || !follows || !is_minority {
        return false;
    }

    let contact = FirstContact::capture(&leader, id).await;
    cluster.set_first_contact(id, contact);
    let last = Position {
        term: status.term,
        index: status.last_index - 1,
    };
    cluster.roll_back(id, image, Some(last));
    true
}
