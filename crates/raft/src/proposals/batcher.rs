//! The batcher: the task that owns the queue of proposals, groups them into batches and sends the
//! batches to the leader.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, NetError, watch};
use catena_store::Outcome;
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::sync::{mpsc, oneshot};

use super::{
    ProposalReceiver,
    admission::Admission,
    batch::{self, BatchId},
    queue::{PROPOSALS_MAX, Proposal},
    timeout_error,
};
use crate::{
    Leadership, ProposeError,
    batch_delay::BatchDelay,
    consensus::WriteOutcome,
    node::{LeaderLocation, Shared},
    runtime::timeout,
    types::EncodedBatch,
    wire::{self, ProposeResponse, method},
};

/// Maximum number of batches in flight: one is written while the next one is filled.
const IN_FLIGHT_MAX: usize = 2;

/// Fewest proposals that are sent while another batch is in flight. Smaller batches wait for its
/// answer: a round for them would cost the cluster more than it gains.
const SECOND_BATCH_MIN: usize = 64;

/// Longest time that a small batch waits for the batch in flight.
const SECOND_BATCH_DELAY: Duration = Duration::from_millis(5);

/// How long a forwarded batch that the leader has applied may take to be applied here before it
/// counts as in doubt.
const LOCAL_APPLY_MAX: Duration = Duration::from_millis(5);

/// Maximum number of proposals in a batch. CPU time per proposal falls up to this size and not
/// beyond.
pub(super) const BATCH_PROPOSALS_MAX: usize = 512;

/// Maximum number of bytes in a batch, unless a single command is larger.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// Largest difference between the deadlines of two proposals in one batch. A batch waits until the
/// deadline of its last proposal, so its first proposal may be answered this much after its own
/// deadline.
const DEADLINE_SPREAD_MAX: Duration = Duration::from_millis(500);

/// Pause before a refused batch is sent again. A new leader refuses for one round trip, a leader
/// without quorum for longer.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// How the attempt to send a batch ended.
enum BatchResult {
    /// This many proposals were answered.
    Answered(usize),
    /// Certainly not appended: the proposals return to the queue.
    NotAppended(Vec<Proposal>),
    /// The batch may still be applied.
    InDoubt(SentBatch),
}

/// A batch whose outcomes have not arrived yet.
struct SentBatch {
    id: BatchId,
    outcomes: oneshot::Receiver<Vec<Outcome>>,
    proposals: Vec<Proposal>,
    /// Set if the leader lost its leadership before the batch was committed: the term in which the
    /// batch was appended, or an earlier one. Once an entry of a higher term is applied, the batch
    /// counts as lost.
    appended_since_term: Option<u64>,
    /// Set if the leader changed while the batch was forwarded: the call to the former leader,
    /// which may still answer that it has not appended the batch.
    open_call: Option<BoxFuture<'static, Result<Bytes, NetError>>>,
}

struct Batcher {
    shared: Arc<Shared>,
    queue: mpsc::Receiver<Proposal>,
    admission: Arc<Admission>,
    leadership: watch::Receiver<Leadership>,
    /// Oldest first.
    waiting: VecDeque<Proposal>,
    in_flight: FuturesUnordered<BoxFuture<'static, BatchResult>>,
    /// Each yields its proposals if they turn out not to be appended.
    in_doubt: FuturesUnordered<BoxFuture<'static, Option<Vec<Proposal>>>>,
    /// No batch is sent before this time.
    pause_until: Option<Duration>,
    /// When the last batch was sent.
    last_sent: Duration,
    batch_delay: BatchDelay,
}

/// Runs the batcher until the queue is closed.
pub(crate) async fn run(shared: Arc<Shared>, queue: ProposalReceiver) {
    let batcher = Batcher {
        leadership: shared.leadership.clone(),
        queue: queue.proposals,
        admission: queue.admission,
        shared,
        waiting: VecDeque::new(),
        in_flight: FuturesUnordered::new(),
        in_doubt: FuturesUnordered::new(),
        pause_until: None,
        last_sent: Duration::ZERO,
        batch_delay: BatchDelay::default(),
    };
    batcher.run().await;
}

impl Batcher {
    async fn run(mut self) {
        let mut received = Vec::with_capacity(BATCH_PROPOSALS_MAX);
        loop {
            self.send_batches();
            let timer = self.timer();
            tokio::select! {
                biased;
                Some(result) = self.in_flight.next() => self.batch_finished(result),
                Some(resolved) = self.in_doubt.next() => {
                    if let Some(proposals) = resolved {
                        self.batch_finished(BatchResult::NotAppended(proposals));
                    }
                }
                count = self.queue.recv_many(&mut received, BATCH_PROPOSALS_MAX),
                    if self.waiting.len() < PROPOSALS_MAX =>
                {
                    if count == 0 {
                        return;
                    }
                    self.waiting.extend(received.drain(..));
                }
                changed = self.leadership.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.pause_until = None;
                }
                () = timer => self.expire(),
            }
        }
    }

    /// Sends the waiting proposals, if a leader is known and no delay applies.
    fn send_batches(&mut self) {
        while !self.waiting.is_empty() && self.in_flight.len() < IN_FLIGHT_MAX {
            let leader = self.shared.leader();
            if leader == LeaderLocation::Unknown || self.is_paused() || self.should_wait() {
                return;
            }
            self.last_sent = self.shared.now();
            let proposals = self.take_batch();
            let sent = send(self.shared.clone(), proposals, leader);
            self.in_flight.push(Box::pin(sent));
        }
    }

    /// Whether the waiting proposals should wait for more. A single member never waits, since a
    /// batch costs it little.
    fn should_wait(&mut self) -> bool {
        let (waiting, now) = (self.waiting.len(), self.shared.now());
        if self.shared.applier.single_member.is_single() {
            return false;
        }
        match self.in_flight.is_empty() {
            true => self.batch_delay.poll_delay(waiting, now),
            false => waiting < SECOND_BATCH_MIN && now < self.last_sent + SECOND_BATCH_DELAY,
        }
    }

    fn is_paused(&self) -> bool {
        let transferring = &self.shared.transferring;
        transferring.load(std::sync::atomic::Ordering::Relaxed)
            || self
                .pause_until
                .is_some_and(|until| self.shared.now() < until)
    }

    fn take_batch(&mut self) -> Vec<Proposal> {
        self.record_delay();
        let count = next_batch_len(&self.waiting);
        self.waiting.drain(..count).collect()
    }

    /// Records how long the oldest proposal has waited. The time without a leader is left out,
    /// since it says nothing about load.
    fn record_delay(&self) {
        let now = self.shared.now();
        let delay = self.waiting.front().map_or(Duration::ZERO, |oldest| {
            now.saturating_sub(oldest.admitted.max(self.shared.leader_since()))
        });
        self.admission.record_delay(delay);
    }

    /// Completes when the oldest proposal expires or the next batch may be sent.
    fn timer(&self) -> BoxFuture<'static, ()> {
        let Some(oldest) = self.waiting.front() else {
            return Box::pin(std::future::pending());
        };
        let now = self.shared.now();
        let at = self
            .next_send(now)
            .map_or(oldest.deadline, |next| next.min(oldest.deadline));
        self.shared.runtime.clock.sleep(at.saturating_sub(now))
    }

    /// When to try to send again, unless another event comes first.
    fn next_send(&self, now: Duration) -> Option<Duration> {
        if self.in_flight.len() >= IN_FLIGHT_MAX {
            return None;
        }
        if self.is_paused() {
            return Some(now + RETRY_PAUSE);
        }
        match (self.shared.leader(), self.in_flight.is_empty()) {
            // A change of the leader wakes this task by itself.
            (LeaderLocation::Unknown, _) => None,
            (LeaderLocation::Local | LeaderLocation::Remote(_), true) => {
                self.batch_delay.deadline()
            }
            (LeaderLocation::Local | LeaderLocation::Remote(_), false) => {
                Some(self.last_sent + SECOND_BATCH_DELAY)
            }
        }
    }

    /// Answers the waiting proposals whose deadline has passed.
    fn expire(&mut self) {
        let now = self.shared.now();
        while self
            .waiting
            .front()
            .is_some_and(|proposal| proposal.deadline <= now)
        {
            if let Some(proposal) = self.waiting.pop_front() {
                let error = timeout_error::not_sent(&self.shared, &proposal);
                proposal.answer(Err(error));
            }
        }
    }

    fn batch_finished(&mut self, result: BatchResult) {
        match result {
            BatchResult::Answered(count) => {
                let now = self.shared.now();
                self.batch_delay.batch_done(count, self.waiting.len(), now);
            }
            BatchResult::NotAppended(proposals) => {
                self.pause_until = Some(self.shared.now() + RETRY_PAUSE);
                for proposal in proposals.into_iter().rev() {
                    self.waiting.push_front(proposal);
                }
                self.expire();
            }
            BatchResult::InDoubt(sent) => {
                let resolved = resolve_in_doubt(self.shared.clone(), sent);
                self.in_doubt.push(Box::pin(resolved));
            }
        }
    }
}

/// How many of the waiting proposals, oldest first, go into the next batch.
fn next_batch_len(waiting: &VecDeque<Proposal>) -> usize {
    let Some(oldest) = waiting.front() else {
        return 0;
    };
    let mut bytes = 0;
    let candidates = waiting.iter().take(BATCH_PROPOSALS_MAX);
    candidates
        .take_while(|proposal| {
            let is_first = bytes == 0;
            bytes += proposal.command.len();
            let is_close = proposal.deadline <= oldest.deadline + DEADLINE_SPREAD_MAX;
            is_first || bytes <= BATCH_BYTES_MAX && is_close
        })
        .count()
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
async fn send(
    shared: Arc<Shared>,
    proposals: Vec<Proposal>,
    leader: LeaderLocation,
) -> BatchResult {
    let (id, outcomes) = shared.applier.pending.register();
    let commands = batch::encode(id, proposals.iter().map(|proposal| &proposal.command));
    let sent = SentBatch {
        id,
        outcomes,
        proposals,
        appended_since_term: None,
        open_call: None,
    };
    let left = time_left(&shared, &sent.proposals);
    match leader {
        LeaderLocation::Local => append(&shared, sent, commands, left).await,
        LeaderLocation::Remote(id) => forward(&shared, sent, id, commands, left).await,
        LeaderLocation::Unknown => not_appended(&shared, sent),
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
    let write = shared.consensus.write(commands, None);
    match timeout(shared.runtime.clock.as_ref(), left, write).await {
        Some(WriteOutcome::Applied) => match sent.outcomes.try_recv() {
            Ok(outcomes) => answer_all(sent.proposals, outcomes),
            Err(_) => BatchResult::InDoubt(sent),
        },
        Some(WriteOutcome::NotLeader(_) | WriteOutcome::NotNow) => not_appended(shared, sent),
        Some(WriteOutcome::LeaderChanged { term }) => {
            sent.appended_since_term = Some(term);
            BatchResult::InDoubt(sent)
        }
        Some(WriteOutcome::Stopped) => refuse_all(sent.proposals, ProposeError::Stopped),
        None => BatchResult::InDoubt(sent),
    }
}

/// Sends a batch to the leader, another member.
async fn forward(
    shared: &Shared,
    mut sent: SentBatch,
    leader: u64,
    commands: EncodedBatch,
    left: Duration,
) -> BatchResult {
    let left_millis = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
    let body = wire::propose(left_millis, &commands);
    let network = shared.network.clone();
    let mut call = Box::pin(async move { network.call(leader, method::PROPOSE, body, left).await });
    let mut leadership = shared.leadership.clone();
    let deposed = leadership.wait_for(|known| known.leader != Some(leader));
    let answer: Result<Bytes, NetError> = tokio::select! {
        biased;
        // This member may apply the entry before the leader's answer arrives.
        Ok(outcomes) = &mut sent.outcomes => return answer_all(sent.proposals, outcomes),
        answer = &mut call => answer,
        // The call may hang for long, and the next batches should go to the new leader.
        _ = deposed => {
            sent.open_call = Some(call);
            return BatchResult::InDoubt(sent);
        }
    };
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
        ProposeResponse::Unknown => BatchResult::InDoubt(sent),
        ProposeResponse::NotLeader(_) | ProposeResponse::NotNow => not_appended(shared, sent),
        ProposeResponse::LeaderChanged { term } => {
            sent.appended_since_term = Some(term);
            BatchResult::InDoubt(sent)
        }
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

/// Waits until a batch in doubt is applied, certainly lost, or past its deadline. The deadlines in
/// a batch are close together, so the last one counts for all.
///
/// Returns the proposals, unanswered, if the former leader reports that it has not appended them.
async fn resolve_in_doubt(shared: Arc<Shared>, mut sent: SentBatch) -> Option<Vec<Proposal>> {
    let mut applied_term = shared.applier.applied_term();
    let appended_since_term = sent.appended_since_term;
    let lost = async move {
        match appended_since_term {
            // An error means that the state machine is gone, which ends this wait too.
            Some(term) => applied_term
                .wait_for(|applied| *applied > term)
                .await
                .is_ok(),
            None => std::future::pending().await,
        }
    };
    let left = time_left(&shared, &sent.proposals);
    let error: fn(&Shared, &Proposal) -> ProposeError = tokio::select! {
        biased;
        outcomes = &mut sent.outcomes => match outcomes {
            Ok(outcomes) => {
                answer_all(sent.proposals, outcomes);
                return None;
            }
            Err(_) => |_, _| ProposeError::Stopped,
        },
        () = refusal(sent.open_call.take()) => {
            shared.applier.pending.forget(sent.id);
            return Some(sent.proposals);
        }
        _ = lost => |_, _| ProposeError::TimeoutLeaderFailure,
        () = shared.runtime.clock.sleep(left) => timeout_error::outcome_unknown,
    };
    shared.applier.pending.forget(sent.id);
    // The batch may have been applied just now.
    if let Ok(outcomes) = sent.outcomes.try_recv() {
        answer_all(sent.proposals, outcomes);
        return None;
    }
    for proposal in sent.proposals {
        let error = error(&shared, &proposal);
        proposal.answer(Err(error));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposal(bytes: usize, admitted: Duration) -> Proposal {
        let admission = Arc::<Admission>::default();
        Proposal {
            command: vec![0; bytes].into(),
            reply: oneshot::channel().0,
            admitted,
            deadline: admitted + Duration::from_secs(7),
            leaderless: false,
            _permit: admission.admit(bytes).unwrap(),
        }
    }

    #[test]
    fn batch_is_bounded_in_count_bytes_and_age() {
        let batch_len = |proposals: &[(usize, u64)]| {
            let proposals = proposals.iter();
            let of =
                |(bytes, millis): &(usize, u64)| proposal(*bytes, Duration::from_millis(*millis));
            next_batch_len(&proposals.map(of).collect())
        };
        assert_eq!(batch_len(&[]), 0);
        assert_eq!(
            batch_len(&vec![(8, 0); BATCH_PROPOSALS_MAX + 1]),
            BATCH_PROPOSALS_MAX
        );
        assert_eq!(
            batch_len(&[(BATCH_BYTES_MAX + 1, 0), (8, 0)]),
            1,
            "a command above the limit is sent alone"
        );
        assert_eq!(batch_len(&[(BATCH_BYTES_MAX, 0), (8, 0)]), 1);
        assert_eq!(
            batch_len(&[(8, 0), (8, 500), (8, 501), (8, 502)]),
            2,
            "proposals of different age are separated"
        );
    }
}
