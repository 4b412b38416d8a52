//! Proposals that bypass the leader's own queue: its own decisions, and batches that other members
//! have forwarded.

use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use catena_store::{Command, MemberChange, Outcome, Request};

use super::{
    batch,
    queue::{COMMAND_BYTES_MAX, apply_is_behind, encode},
};
use crate::{
    ProposeError,
    consensus::WriteOutcome,
    node::Shared,
    runtime::timeout,
    types::EncodedBatch,
    wire::{self, ProposeResponse},
};

/// Replicates commands as one batch, if this member leads `term` when the batch is appended.
pub(crate) async fn propose_as_leader(
    shared: &Shared,
    term: u64,
    commands: &[Command],
) -> Result<Vec<Outcome>, ProposeError> {
    let commands = commands.iter().map(encode).collect::<Result<Vec<_>, _>>()?;
    if commands.iter().map(Bytes::len).sum::<usize>() > COMMAND_BYTES_MAX {
        return Err(ProposeError::TooLarge);
    }

    let (id, mut outcomes) = shared.applier.pending.register();
    let write = shared
        .consensus
        .write(batch::encode(id, commands.iter()), term);
    let limit = shared.settings.total_request_timeout;
    let written = timeout(shared.runtime.clock.as_ref(), limit, write).await;

    shared.applier.pending.forget(id);
    match written {
        Some(WriteOutcome::Applied) => outcomes.try_recv().map_err(|_| ProposeError::Stopped),
        Some(WriteOutcome::NotLeader(_) | WriteOutcome::NotNow) => Err(ProposeError::NotLeader),
        Some(WriteOutcome::LeaderChanged) => Err(ProposeError::TimeoutLeaderFailure),
        Some(WriteOutcome::Stopped) => Err(ProposeError::Stopped),
        None => Err(ProposeError::Timeout),
    }
}

/// Appends a batch that member `from` has forwarded. If this member is not the leader, the batch is
/// not forwarded again.
pub(crate) async fn forwarded(shared: &Shared, from: u64, body: Bytes) -> ProposeResponse {
    let Ok((fence, left_millis, commands)) = wire::decode_propose(body) else {
        return ProposeResponse::Malformed;
    };
    if !is_acceptable(&commands) {
        return ProposeResponse::Malformed;
    }
    if apply_is_behind(shared) {
        return ProposeResponse::TooMany;
    }
    if shared.transferring.load(Ordering::Relaxed) {
        return ProposeResponse::NotNow;
    }

    let left = Duration::from_millis(left_millis.into()).min(shared.settings.total_request_timeout);
    let write = shared.consensus.write(commands, fence);
    match timeout(shared.runtime.clock.as_ref(), left, write).await {
        Some(WriteOutcome::Applied) => {
            shared.applier.commit_notify.notify(from);
            ProposeResponse::Applied
        }
        Some(WriteOutcome::NotLeader(leader)) => ProposeResponse::NotLeader(leader),
        Some(WriteOutcome::NotNow) => ProposeResponse::NotNow,
        Some(WriteOutcome::LeaderChanged) => ProposeResponse::LeaderChanged { term: fence },
        Some(WriteOutcome::Stopped) | None => ProposeResponse::Unknown,
    }
}

/// Whether every member can apply the batch. A batch that no member can decode would stop all of
/// them.
fn is_acceptable(commands: &EncodedBatch) -> bool {
    match batch::decode(commands) {
        Ok((_, commands)) => commands.iter().all(may_be_proposed),
        Err(error) => {
            tracing::warn!(%error, "malformed proposal from peer");
            false
        }
    }
}

/// Whether a command may be proposed by itself. Membership changes may not: [`crate::members`]
/// appends them together with the matching change of the Raft configuration.
pub(crate) fn may_be_proposed(command: &Command) -> bool {
    match &command.request {
        Request::Member(MemberChange::Publish { .. }) => true,
        Request::Member(_) => false,
        Request::Put(_)
        | Request::DeleteRange(_)
        | Request::Txn(_)
        | Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseCheckpoint(_)
        | Request::Alarm(_)
        | Request::Auth(_)
        | Request::ClusterVersion(_) => true,
    }
}
