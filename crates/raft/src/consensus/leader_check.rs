//! Compares each message of a leader with the history of this member.
//!
//! openraft accepts any term at an index that it has committed, so it would acknowledge a different
//! history. Reports find most faults earlier, but a VM that resumes with its memory may keep its
//! connections.

use openraft::raft::AppendEntriesRequest;

use crate::{
    history::{Acknowledged, HistoryGuard, LeaderCheck, PeerKind},
    storage::{EntryApplier, position},
    types::{LogId, TypeConfig, Vote},
    wire::DecodeError,
};

/// Refuses an outdated leader, and one whose log with these `entries` contradicts the applied ones.
pub(super) fn check_leader(
    history: &HistoryGuard,
    vote: Vote,
    entries: &[Option<LogId>],
) -> Result<(), DecodeError> {
    let leader = vote.leader_id.voted_for;
    let kind = history.peer_kind(leader);
    match history.check_leader(vote.leader_id.term, entries.iter().flatten().map(position)) {
        LeaderCheck::Pass if kind != Some(PeerKind::OtherHistory) => Ok(()),
        LeaderCheck::Outdated => Err(DecodeError::Invalid("is from a former leader")),
        LeaderCheck::Pass | LeaderCheck::OtherHistory => {
            // The member stops only when a report shows that this leader has a quorum.
            Err(DecodeError::Invalid("contradicts committed entries"))
        }
    }
}

/// A heartbeat names the last entry that this member has acknowledged, so the member must have it.
pub(super) async fn check_heartbeat<C: TypeConfig>(
    applier: &EntryApplier,
    request: &AppendEntriesRequest<C>,
) {
    let history = &applier.history;
    let committed = request.leader_commit.as_ref().map(position);
    let leader = request.vote.leader_id;
    if leader.term >= history.order().term() {
        history.learn_committed(committed);
    }
    let Some(entry) = request.prev_log_id.as_ref().map(position) else {
        return;
    };

    let matched = Acknowledged::Matched {
        term: leader.term,
        entry,
    };
    history.detect_rollback(matched, committed).await;
}
