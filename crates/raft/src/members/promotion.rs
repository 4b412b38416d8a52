//! Promotes new voters from learners once they have caught up; see [`crate::members`].

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::{change::apply_plan, plan::MembershipPlan};
use crate::node::{LeaderLocation, Shared};

/// Maximum number of entries that a new voter may lack when it is promoted: about as many as one
/// round trip carries.
const PENDING_LAG_MAX: u64 = 64;

/// How often the leader checks whether new voters have caught up.
const PENDING_INTERVAL: Duration = Duration::from_millis(100);

/// While this member leads, promotes the members that are listed as voters and are still learners
/// in Raft.
pub(crate) async fn promote_pending(shared: Arc<Shared>) {
    let mut version = shared.applier.members_version();
    let mut leadership = shared.leadership.clone();
    loop {
        version.mark_unchanged();
        let pending = match shared.leader() {
            LeaderLocation::Local => pending(&shared),
            LeaderLocation::Remote(_) | LeaderLocation::Unknown => BTreeSet::new(),
        };

        if pending.is_empty() {
            let gone = tokio::select! {
                biased;
                changed = version.changed() => changed.is_err(),
                changed = leadership.changed() => changed.is_err(),
            };
            if gone {
                return;
            }
            continue;
        }
        promote_one(&shared, &pending).await;
        shared.runtime.clock.sleep(PENDING_INTERVAL).await;
    }
}

/// Members that are listed as voters and are still learners in Raft.
fn pending(shared: &Shared) -> BTreeSet<u64> {
    let configuration = shared.consensus.configuration();
    let members = shared.applier.reader.members();
    let listed = |id: &u64| {
        let member = members.present.get(id);
        member.is_some_and(|member| !member.is_learner)
    };
    configuration
        .peers
        .keys()
        .filter(|id| !configuration.voters.contains(id) && listed(id))
        .copied()
        .collect()
}

async fn promote_one(shared: &Shared, pending: &BTreeSet<u64>) {
    let Ok(_lock) = shared.reconfiguring.acquire().await else {
        return;
    };

    let configuration = shared.consensus.configuration();
    let status = shared.consensus.status();
    let caught_up = status.peers.iter().find(|peer| {
        pending.contains(&peer.id)
            && configuration.peers.contains_key(&peer.id)
            && peer
                .silent
                .is_some_and(|silent| silent < shared.settings.election)
            && peer.matched.unwrap_or(0) + PENDING_LAG_MAX >= status.last_index
    });

    let Some(peer) = caught_up else {
        return;
    };
    let mut voters = configuration.voters.clone();
    voters.insert(peer.id);

    let plan = MembershipPlan {
        voters,
        peers: configuration.peers.clone(),
        address_change: None,
        records: Vec::new(),
    };
    let changed = apply_plan(shared, &configuration, plan).await;
    tracing::info!(
        member = format_args!("{:x}", peer.id),
        ?changed,
        "tried to promote a new voter that has caught up"
    );
}
