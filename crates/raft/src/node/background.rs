//! The background tasks of a member.

use std::{collections::BTreeMap, sync::Arc};

use catena_runtime::BoxFuture;
use catena_store::Member;

use super::{LeaderLocation, Shared};
use crate::{
    StopCause, health,
    history::report,
    leadership::takeover,
    log_retention, members,
    proposals::{self, ProposalReceiver},
    read_index::{self, PendingReads},
    types::Peer,
};

/// How long a removed member continues, so that the others learn of the removal and a removed
/// leader can transfer leadership, as in etcd.
const REMOVED_GRACE: std::time::Duration = std::time::Duration::from_secs(1);

/// All background tasks, by name.
pub(super) fn background(
    shared: &Arc<Shared>,
    proposals: ProposalReceiver,
    pending_reads: PendingReads,
    initial: Option<Vec<Member>>,
) -> Vec<(&'static str, BoxFuture<'static, ()>)> {
    vec![
        (
            "proposals",
            Box::pin(proposals::run(shared.clone(), proposals)),
        ),
        (
            "reads",
            Box::pin(read_index::run(shared.clone(), pending_reads)),
        ),
        ("log purge", Box::pin(log_retention::run(shared.clone()))),
        (
            "voter promotion",
            Box::pin(members::promote_pending(shared.clone())),
        ),
        ("leader", Box::pin(shared.clone().track_leader())),
        ("takeover", Box::pin(takeover::run(shared.clone()))),
        ("reports", Box::pin(report::run(shared.clone()))),
        ("health", Box::pin(health::run(shared.clone()))),
        ("log failure", Box::pin(stop_on_log_failure(shared.clone()))),
        (
            "consensus failure",
            Box::pin(stop_on_consensus_failure(shared.clone())),
        ),
        ("removal", Box::pin(stop_on_removal(shared.clone()))),
        ("bootstrap", Box::pin(bootstrap(shared.clone(), initial))),
    ]
}

async fn stop_on_log_failure(shared: Arc<Shared>) {
    let error = shared.applier.wal.failed().await;
    shared.stop.set(StopCause::wal(&error));
}

async fn stop_on_consensus_failure(shared: Arc<Shared>) {
    let reason = shared.consensus.stopped().await;
    // openraft stops at the same moment when the log fails, and knows less about the cause.
    shared.stop.set(match shared.applier.wal.failure() {
        Some(error) => StopCause::wal(&error),
        None => StopCause::Raft(reason),
    });
}

async fn stop_on_removal(shared: Arc<Shared>) {
    shared.applier.removed.notified().await;
    tracing::info!("removed from the cluster");
    // A follower that has missed the entry learns of it from the refusal of its vote request. By
    // then, the others know of the removal.
    let has_applied = shared.applier.reader.is_removed(shared.identity.member_id);
    if has_applied || matches!(shared.leader(), LeaderLocation::Local) {
        shared.runtime.clock.sleep(REMOVED_GRACE).await;
    }
    shared.stop.set(StopCause::Removed);
}

/// Bootstraps the cluster, if this member is one of its first.
///
/// All first members may do so at once, since they write the same first entry. But each would vote
/// for itself first. So they take turns in the order of their ids, one election timeout apart, and
/// a member does nothing if it has received a vote request or entries meanwhile.
async fn bootstrap(shared: Arc<Shared>, initial: Option<Vec<Member>>) {
    let Some(initial) = initial else {
        return;
    };
    if shared.consensus.is_initialized().await {
        return;
    }

    let peer = |member: &Member| Peer {
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
    };
    let first_members: BTreeMap<u64, Peer> = initial
        .iter()
        .map(|member| (member.id, peer(member)))
        .collect();

    let own = shared.identity.member_id;
    let turn = first_members.keys().take_while(|id| **id < own).count();
    let wait = shared.settings.election * u32::try_from(turn).unwrap_or(u32::MAX);
    shared.runtime.clock.sleep(wait).await;
    if shared.consensus.is_initialized().await {
        return;
    }

    match shared.consensus.initialize(first_members).await {
        Ok(true) => tracing::info!("bootstrapped cluster"),
        Ok(false) => {}
        Err(what) => shared.stop.set(StopCause::Raft(what)),
    }
}
