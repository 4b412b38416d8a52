//! Compares each message of a leader with the history of this member.
//!
//! openraft accepts any term at an index that it has committed, so it would acknowledge a different
//! history. Reports find most faults earlier, but 0.5.0 sends none, and a VM that resumes with its
//! memory may keep its connections.

use openraft::raft::AppendEntriesRequest;

use crate::{
    Remedy, StopCause,
    history::{Acknowledged, HistoryGuard, LeaderCheck, PeerKind},
    storage::{EntryApplier, position},
    types::{LogId, TypeConfig, Vote},
    wire::DecodeError,
};

/// Refuses an outdated leader, and one whose log with these `entries` contradicts the applied ones.
pub(super) async fn check_leader(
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
            // A leader that sends reports must first show in one that it has a quorum.
            if kind == Some(PeerKind::OldRelease) {
                let cause = format!(
                    "the log of the leader {leader:x} lacks entries that this member has applied"
                );
                history.stop_as_diverged(&cause).await;
            }
            Err(DecodeError::Invalid("contradicts committed entries"))
        }
    }
}

/// A heartbeat names the last entry that this member has acknowledged, so the member must have it.
pub(super) async fn check_heartbeat<C: TypeConfig>(
    applier: &EntryApplier,
    request: &AppendEntriesRequest<C>,
) -> Result<(), DecodeError> {
    let history = &applier.history;
    let committed = request.leader_commit.as_ref().map(position);
    let leader = request.vote.leader_id;
    if leader.term >= history.order().term() {
        history.learn_committed(committed);
    }
    let Some(entry) = request.prev_log_id.as_ref().map(position) else {
        return Ok(());
    };

    let matched = Acknowledged::Matched {
        term: leader.term,
        entry,
    };
    if history.detect_rollback(matched, committed).await
        && history.peer_kind(leader.voted_for) == Some(PeerKind::OldRelease)
    {
        let what = "this member has returned with an earlier state of its disk, and a leader of \
                    0.5.0 cannot send the lost entries again";
        applier.stop.set(StopCause::Wal {
            what: what.to_owned(),
            remedy: Remedy::Replace,
        });
        return Err(DecodeError::Invalid("names a lost entry"));
    }
    Ok(())
}
