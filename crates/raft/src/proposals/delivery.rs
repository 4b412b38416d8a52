//! Sends one batch to the leader, and finds out what has become of it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, NetError};
use catena_store::Outcome;
use tokio::sync::oneshot;

use super::{
    batch::{self, BatchId},
    queue::Proposal,
    timeout_error,
};
use crate::{
    ProposeError,
    consensus::WriteOutcome,
    node::Shared,
    runtime::timeout,
    types::EncodedBatch,
    wire::{self, ProposeResponse, method},
};

/// How long a forwarded batch that the leader has applied may take to be applied here before it
/// counts as in doubt.
const LOCAL_APPLY_MAX: Duration = Duration::from_millis(5);

/// The leader that gets a batch. It may be this member.
#[derive(Clone, Copy)]
pub(super) struct Destination {
    pub(super) leader: u64,
    /// The batch may be appended only in this term.
    pub(super) term: u64,
}

/// How the attempt to send a batch ended.
pub(super) enum BatchResult {
    /// This many proposals were answered.
    Answered(usize),
    /// Certainly not appended: the proposals return to the queue.
    NotAppended(Vec<Proposal>),
    /// The batch may still be applied.
    InDoubt(SentBatch),
}

/// A batch whose outcomes have not arrived yet.
pub(super) struct SentBatch {
    id: BatchId,
    outcomes: oneshot::Receiver<Vec<Outcome>>,
    proposals: Vec<Proposal>,
    /// The only term in which the batch can be appended.
    fence: u64,
    /// Set if the leader changed while the batch was forwarded: the call to the former leader,
    /// which may still answer that it has not appended the batch.
    open_call: Option<BoxFuture<'static, Result<Bytes, NetError>>>,
}

/// The time until the deadline of the last proposal.
fn time_left(shared: &Shared, proposals: &[Proposal]) -> Duration {
    let deadline = proposals
        .last()
        .map_or(Duration::ZERO, |last| last.deadline);
    deadline.saturating_sub(shared.now())
}

fn answer_all(proposals: Vec<Proposal>, outcomes: Vec<Outcome>) -> BatchResult {
    let count = outcomes.len();
    for (proposal, outcome) in proposals.into_iter().zip(outcomes) {
        proposal.answer(Ok(outcome));
    }
    BatchResult::Answered(count)
}

fn refuse_all(proposals: Vec<Proposal>, error: ProposeError) -> BatchResult {
    let count = proposals.len();
    for proposal in proposals {
        proposal.answer(Err(error.clone()));
    }
    BatchResult::Answered(count)
}

/// Sends one batch.
pub(super) async fn send(
    shared: Arc<Shared>,
    proposals: Vec<Proposal>,
    to: Destination,
) -> BatchResult {
    let (id, outcomes) = shared.applier.pending.register();
    let commands = batch::encode(id, proposals.iter().map(|proposal| &proposal.command));
    let sent = SentBatch {
        id,
        outcomes,
        proposals,
        fence: to.term,
        open_call: None,
    };

    let left = time_left(&shared, &sent.proposals);
    match to.leader == shared.identity.member_id {
        true => append(&shared, sent, commands, left).await,
        false => forward(&shared, sent, to, commands, left).await,
    }
}

fn not_appended(shared: &Shared, sent: SentBatch) -> BatchResult {
    shared.applier.pending.forget(sent.id);
    BatchResult::NotAppended(sent.proposals)
}

/// Appends a batch to the local log, as leader.
async fn append(
    shared: &Shared,
    mut sent: SentBatch,
    commands: EncodedBatch,
    left: Duration,
) -> BatchResult {
    let write = shared.consensus.write(commands, sent.fence);
    match timeout(shared.runtime.clock.as_ref(), left, write).await {
        Some(WriteOutcome::Applied) => match sent.outcomes.try_recv() {
            Ok(outcomes) => answer_all(sent.proposals, outcomes),
            Err(_) => BatchResult::InDoubt(sent),
        },
        Some(WriteOutcome::NotLeader(_) | WriteOutcome::NotNow) => not_appended(shared, sent),
        Some(WriteOutcome::LeaderChanged) | None => BatchResult::InDoubt(sent),
        Some(WriteOutcome::Stopped) => refuse_all(sent.proposals, ProposeError::Stopped),
    }
}

/// Sends a batch to the leader, another member.
async fn forward(
    shared: &Shared,
    mut sent: SentBatch,
    Destination { leader, term }: Destination,
    commands: EncodedBatch,
    left: Duration,
) -> BatchResult {
    let left_millis = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
    let body = wire::propose(sent.fence, left_millis, &commands);

    let network = shared.network.clone();
    let mut call = Box::pin(async move { network.call(leader, method::PROPOSE, body, left).await });
    let answer: Result<Bytes, NetError> = tokio::select! {
        biased;
        // This member may apply the entry before the leader's answer arrives.
        Ok(outcomes) = &mut sent.outcomes => return answer_all(sent.proposals, outcomes),
        answer = &mut call => answer,
        // The call may hang for long, and the next batches should go to the new leader.
        () = shared.deposed(leader, term) => {
            sent.open_call = Some(call);
            return BatchResult::InDoubt(sent);
        }
    };

    if let Err(NetError::Unreachable(_)) = &answer {
        shared.applier.leader_contact.record_break();
    }

    match propose_response(answer) {
        // The outcomes arrive when this member has applied the entry too, which is soon unless it
        // is far behind.
        ProposeResponse::Applied => {
            let clock = shared.runtime.clock.as_ref();
            match timeout(clock, LOCAL_APPLY_MAX, &mut sent.outcomes).await {
                Some(Ok(outcomes)) => answer_all(sent.proposals, outcomes),
                Some(Err(_)) => refuse_all(sent.proposals, ProposeError::Stopped),
                None => BatchResult::InDoubt(sent),
            }
        }
        ProposeResponse::Unknown | ProposeResponse::LeaderChanged { .. } => {
            BatchResult::InDoubt(sent)
        }
        ProposeResponse::NotLeader(_) | ProposeResponse::NotNow => not_appended(shared, sent),
        ProposeResponse::TooMany => refuse_forwarded(shared, sent, ProposeError::TooManyRequests),
        ProposeResponse::Malformed => refuse_forwarded(shared, sent, ProposeError::NotCapable),
    }
}

/// What the result of a call to the leader says about the forwarded batch.
fn propose_response(answer: Result<Bytes, NetError>) -> ProposeResponse {
    match answer {
        Ok(answer) => wire::decode_message(&answer).unwrap_or(ProposeResponse::Unknown),
        // The request was not sent, or the peer refused it.
        Err(NetError::Unreachable(_) | NetError::Refused(_)) => ProposeResponse::NotNow,
        Err(NetError::Lost(_) | NetError::Timeout) => ProposeResponse::Unknown,
    }
}

/// Completes if the call ends with the certainty that the batch was not appended.
async fn refusal(call: Option<BoxFuture<'static, Result<Bytes, NetError>>>) {
    if let Some(call) = call
        && let ProposeResponse::NotLeader(_) | ProposeResponse::NotNow =
            propose_response(call.await)
    {
        return;
    }
    std::future::pending().await
}

/// Answers the proposals of a batch that the leader has refused.
fn refuse_forwarded(shared: &Shared, sent: SentBatch, error: ProposeError) -> BatchResult {
    shared.applier.pending.forget(sent.id);
    refuse_all(sent.proposals, error)
}

/// Completes when this member has applied an entry of a later term than `term`.
async fn later_term_applied(shared: &Shared, term: u64) {
    let mut applied_term = shared.applier.applied_term();
    if applied_term
        .wait_for(|applied| *applied > term)
        .await
        .is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Waits until a batch in doubt is applied, certainly lost, or past its deadline. The deadlines in
/// a batch are close together, so the last one counts for all.
///
/// Returns the proposals, unanswered, if they can never be applied.
pub(super) async fn resolve_in_doubt(
    shared: Arc<Shared>,
    mut sent: SentBatch,
) -> Option<Vec<Proposal>> {
    let pending = &shared.applier.pending;
    let left = time_left(&shared, &sent.proposals);
    let error: Option<fn(&Shared, &Proposal) -> ProposeError> = tokio::select! {
        biased;
        outcomes = &mut sent.outcomes => match outcomes {
            Ok(outcomes) => {
                answer_all(sent.proposals, outcomes);
                return None;
            }
            Err(_) => Some(|_, _| ProposeError::Stopped),
        },
        () = refusal(sent.open_call.take()) => None,
        () = later_term_applied(&shared, sent.fence) => {
            if pending.may_be_skipped(sent.id) {
                Some(|_, _| ProposeError::TimeoutLeaderFailure)
            } else {
                None
            }
        }
        () = shared.runtime.clock.sleep(left) => Some(timeout_error::outcome_unknown),
    };
    pending.forget(sent.id);

    // The batch may have been applied just now, on another thread.
    if let Ok(outcomes) = sent.outcomes.try_recv() {
        answer_all(sent.proposals, outcomes);
        return None;
    }
    let Some(error) = error else {
        return Some(sent.proposals);
    };

    for proposal in sent.proposals {
        let error = error(&shared, &proposal);
        proposal.answer(Err(error));
    }
    None
}
