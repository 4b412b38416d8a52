//! Performs membership changes, on the leader or by forwarding them to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::NetError;
use catena_store::{Command, Member};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::plan::{self, ClusterView, MembershipPlan};
use crate::{
    MemberError,
    consensus::{ChangeOutcome, Configuration},
    node::{LeaderLocation, Shared},
    proposals::batch,
    read_index,
    runtime::timeout,
    types::EncodedBatch,
    wire::{self, MemberRequest, method},
};

/// Pause before a change that is not possible at the moment is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// How long a change waits until the leader has applied its log, as in etcd.
const APPLIED_WAIT: Duration = Duration::from_secs(1);

/// The leader's response to a forwarded change.
#[derive(Serialize, Deserialize)]
enum MemberResponse {
    /// All members after the change, and the index that the leader has applied with it.
    Changed(Vec<Member>, u64),
    /// Not changed, or the outcome is unknown.
    Failed(MemberError),
    /// Not changed: the member that was asked is not the leader, or was not ready in time.
    NotLeader,
}

/// The result of one attempt.
enum ChangeAttempt {
    Changed(Vec<Member>),
    Failed(MemberError),
    /// Not changed. Another attempt may succeed, perhaps on another leader.
    Again,
}

/// Performs a change. As long as it was certainly not appended, it is tried again, without a time
/// limit: the caller limits the time by dropping the future.
pub(crate) async fn change(
    shared: &Shared,
    request: MemberRequest,
) -> Result<Vec<Member>, MemberError> {
    loop {
        let attempt = match shared.leader() {
            LeaderLocation::Local => change_as_leader(shared, &request).await,
            LeaderLocation::Remote(leader) => forward(shared, leader, &request).await,
            LeaderLocation::Unknown => ChangeAttempt::Again,
        };
        match attempt {
            ChangeAttempt::Changed(members) => return Ok(members),
            ChangeAttempt::Failed(error) => return Err(error),
            ChangeAttempt::Again => {}
        }

        if shared.stop.get().is_some() {
            return Err(MemberError::Stopped);
        }
        shared.wait_for_leader_change(5 * RETRY_PAUSE).await;
    }
}

async fn forward(shared: &Shared, leader: u64, request: &MemberRequest) -> ChangeAttempt {
    let body = wire::encode_message(request);
    let limit = shared.settings.total_request_timeout;
    let call = shared.network.call(leader, method::MEMBERS, body, limit);
    match call.await.map(|answer| wire::decode_message(&answer)) {
        Ok(Ok(MemberResponse::Changed(members, applied))) => {
            // As in etcd, the member that answers the client has applied the change. A member that
            // was removed may never receive the entry, so it does not wait.
            if !matches!(request, MemberRequest::Remove { id } if *id == shared.identity.member_id)
            {
                let applied_here = shared.applier.reader.wait_applied(applied);
                timeout(
                    shared.runtime.clock.as_ref(),
                    shared.settings.election,
                    applied_here,
                )
                .await;
            }
            ChangeAttempt::Changed(members)
        }
        Ok(Ok(MemberResponse::Failed(error))) => ChangeAttempt::Failed(error),
        Ok(Ok(MemberResponse::NotLeader))
        | Err(NetError::Unreachable(_) | NetError::Refused(_)) => ChangeAttempt::Again,
        Ok(Err(_)) | Err(NetError::Lost(_) | NetError::Timeout) => {
            ChangeAttempt::Failed(MemberError::Timeout)
        }
    }
}

/// Performs a change that another member has forwarded.
pub(crate) async fn forwarded(shared: &Shared, body: &Bytes) -> Result<Bytes, NetError> {
    let request: MemberRequest = wire::decode_message(body)
        .map_err(|error| NetError::Refused(format!("request {error}")))?;
    let limit = shared.settings.total_request_timeout;
    let change = change_as_leader(shared, &request);
    let attempt = timeout(shared.runtime.clock.as_ref(), limit, change).await;
    let answer = match attempt {
        Some(ChangeAttempt::Changed(members)) => {
            let applied = shared.applier.reader.applied();
            MemberResponse::Changed(members, applied.map_or(0, |position| position.index))
        }
        Some(ChangeAttempt::Failed(error)) => MemberResponse::Failed(error),
        Some(ChangeAttempt::Again) => MemberResponse::NotLeader,
        None => MemberResponse::Failed(MemberError::Timeout),
    };
    Ok(wire::encode_message(&answer))
}

/// Performs a change as leader.
async fn change_as_leader(shared: &Shared, request: &MemberRequest) -> ChangeAttempt {
    let Ok(_lock) = shared.reconfiguring.acquire().await else {
        return ChangeAttempt::Failed(MemberError::Stopped);
    };
    if wait_until_ready(shared).await.is_none() {
        return ChangeAttempt::Again;
    }

    loop {
        let configuration = shared.consensus.configuration();
        let mut view = cluster_view(shared, &configuration);
        if let MemberRequest::Remove { id } = request {
            confirm_connected(shared, &mut view, *id).await;
        }

        let plan = match plan::plan(request, &view) {
            Ok(plan) => plan,
            Err(error) => return ChangeAttempt::Failed(error),
        };
        match apply_plan(shared, &configuration, plan).await {
            ChangeOutcome::Applied => return ChangeAttempt::Changed(members(shared)),
            ChangeOutcome::Busy => shared.runtime.clock.sleep(RETRY_PAUSE).await,
            ChangeOutcome::NotLeader(_) => return ChangeAttempt::Again,
            ChangeOutcome::Unknown => return ChangeAttempt::Failed(MemberError::Timeout),
            ChangeOutcome::Stopped => return ChangeAttempt::Failed(MemberError::Stopped),
            ChangeOutcome::Refused(what) => {
                tracing::error!(what, "consensus rejected a membership change");
                return ChangeAttempt::Failed(MemberError::Unhealthy);
            }
        }
    }
}

/// Confirms that this member leads. Waits until everything committed is applied, and until each
/// reachable member has answered once: right after an election, no member has answered yet. Returns
/// `None` if that takes too long, or if this member does not lead.
pub(super) async fn wait_until_ready(shared: &Shared) -> Option<()> {
    let index = read_index::confirmed_read_index(shared, APPLIED_WAIT).await?;
    let deadline = shared.now() + shared.settings.election;
    let has_unanswered_peer = || {
        let peers = shared.consensus.status().peers;
        peers.iter().any(|peer| peer.silent.is_none())
    };
    while has_unanswered_peer() && shared.now() < deadline {
        shared.runtime.clock.sleep(RETRY_PAUSE).await;
    }
    let applied = shared.applier.reader.wait_applied(index);
    timeout(shared.runtime.clock.as_ref(), APPLIED_WAIT, applied).await
}

/// Calls the members that will remain after a removal. One that has died a moment ago still counts as
/// connected, and the removal of a healthy member could then leave no quorum.
pub(super) async fn confirm_connected(shared: &Shared, view: &mut ClusterView, removed: u64) {
    let limit = shared.settings.election;
    let others = view
        .connected
        .iter()
        .filter(|id| ![view.leader, removed].contains(id));
    let calls = others.map(|&id| async move {
        (
            id,
            shared
                .network
                .call(id, method::GET_VOTE, Bytes::new(), limit)
                .await,
        )
    });

    for (id, answer) in join_all(calls).await {
        if answer.is_err() {
            view.connected.remove(&id);
        }
    }
}

pub(super) fn cluster_view(shared: &Shared, configuration: &Configuration) -> ClusterView {
    let status = shared.consensus.status();
    let own = shared.identity.member_id;
    let answers =
        |silent: Option<Duration>| silent.is_some_and(|silent| silent < shared.settings.election);
    let mut connected: BTreeSet<u64> = status
        .peers
        .iter()
        .filter(|peer| answers(peer.silent))
        .map(|peer| peer.id)
        .collect();
    connected.insert(own);

    let mut matched: BTreeMap<u64, u64> = status
        .peers
        .iter()
        .map(|peer| (peer.id, peer.matched.unwrap_or(0)))
        .collect();
    matched.insert(own, status.last_index);

    ClusterView {
        members: shared.applier.reader.members(),
        voters: configuration.voters.clone(),
        peers: configuration.peers.clone(),
        leader: own,
        connected,
        matched,
        last_index: status.last_index,
        strict: shared.settings.strict_reconfig,
        learners_max: shared.settings.learners_max,
    }
}

/// Appends a planned change to the log and waits until it is applied.
pub(super) async fn apply_plan(
    shared: &Shared,
    configuration: &Configuration,
    plan: MembershipPlan,
) -> ChangeOutcome {
    // A leader that has removed itself continues for a moment, and openraft panics if it changes
    // the members then. The change requires that `configuration` is still the latest one, so this
    // check cannot be outdated.
    if !configuration.voters.contains(&shared.identity.member_id) {
        return ChangeOutcome::NotLeader(None);
    }

    let (batch_id, mut outcomes) = shared.applier.pending.register();
    // With authentication, an anonymous record could not clear the alarms of a replaced member. Without it,
    // old members may be unable to decode an identity.
    let identity = if shared.applier.reader.is_auth_enabled() {
        catena_store::Identity::Member
    } else {
        catena_store::Identity::Anonymous
    };
    let encode = |request| {
        Command {
            identity: identity.clone(),
            request,
        }
        .encode()
    };
    let records = Vec::from_iter(plan.records.into_iter().map(encode));
    let commands = match records.is_empty() {
        true => EncodedBatch::default(),
        false => batch::encode(batch_id, records.iter()),
    };

    let consensus = &shared.consensus;
    let changed = match plan.address_change {
        Some((id, peer)) => {
            consensus
                .set_peer(configuration.log_id, id, peer, commands)
                .await
        }
        None => {
            consensus
                .change(configuration.log_id, plan.voters, plan.peers, commands)
                .await
        }
    };

    shared.applier.pending.forget(batch_id);
    if changed == ChangeOutcome::Applied
        && let Ok(outcomes) = outcomes.try_recv()
        && let Some(error) = outcomes
            .iter()
            .find_map(|outcome| outcome.result.as_ref().err())
    {
        // The plan was checked against the same members, so this is a bug.
        tracing::error!(%error, "state machine rejected a committed membership change");
    }
    changed
}

/// All members, by id.
pub(crate) fn members(shared: &Shared) -> Vec<Member> {
    shared
        .applier
        .reader
        .members()
        .present
        .values()
        .cloned()
        .collect()
}
