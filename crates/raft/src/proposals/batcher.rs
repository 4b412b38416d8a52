//! The batcher: the task that owns the queue of proposals, groups them into batches and sends the
//! batches to the leader.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use catena_runtime::{BoxFuture, watch};
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::sync::mpsc;

use super::{
    ProposalReceiver,
    admission::Admission,
    delivery::{self, BatchResult, Destination},
    queue::{PROPOSALS_MAX, Proposal},
    timeout_error,
};
use crate::{
    Leadership,
    batch_delay::BatchDelay,
    node::{LeaderLocation, Shared},
};

/// Maximum number of batches in flight: one is written while the next one is filled.
const IN_FLIGHT_MAX: usize = 2;

/// Fewest proposals that are sent while another batch is in flight. Smaller batches wait for its
/// answer: a round for them would cost the cluster more than it gains.
const SECOND_BATCH_MIN: usize = 64;

/// Longest time that a small batch waits for the batch in flight.
const SECOND_BATCH_DELAY: Duration = Duration::from_millis(5);

/// Maximum number of proposals in a batch. CPU time per proposal falls up to this size and not
/// beyond.
pub(super) const BATCH_PROPOSALS_MAX: usize = 512;

/// A batch may have this many bytes however short the queue is.
const BATCH_BYTES_MIN: usize = 256 << 10;

/// Maximum number of bytes in a batch, unless a single command is larger. The batches in flight then
/// equal what a leader sends to a follower without an answer.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// Largest difference between the deadlines of two proposals in one batch. A batch waits until the
/// deadline of its last proposal, so its first proposal may be answered this much after its own
/// deadline.
const DEADLINE_SPREAD_MAX: Duration = Duration::from_millis(500);

/// Pause before a refused batch is sent again. A new leader refuses for one round trip, a leader
/// without quorum for longer.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

struct Batcher {
    shared: Arc<Shared>,
    queue: mpsc::Receiver<Proposal>,
    admission: Arc<Admission>,
    leadership: watch::Receiver<Leadership>,
    /// Oldest first.
    waiting: VecDeque<Proposal>,
    in_flight: FuturesUnordered<BoxFuture<'static, BatchResult>>,
    /// Each yields its proposals if they turn out not to be applied.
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
                        self.requeue(proposals);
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
        while !self.waiting.is_empty() && self.in_flight.len() < self.in_flight_max() {
            let Some(destination) = self.destination() else {
                return;
            };
            if self.is_paused() || self.should_wait() {
                return;
            }
            self.last_sent = self.shared.now();
            let proposals = self.take_batch();
            let sent = delivery::send(self.shared.clone(), proposals, destination);
            self.in_flight.push(Box::pin(sent));
        }
    }

    /// A single member with a slow disk would gain nothing from a second batch, which only waits for the
    /// sync of the first one. Later proposals would then wait for both.
    fn in_flight_max(&self) -> usize {
        let applier = &self.shared.applier;
        if applier.single_member.is_single() && applier.wal.has_slow_syncs() {
            1
        } else {
            IN_FLIGHT_MAX
        }
    }

    /// `None` if no leader is known.
    fn destination(&self) -> Option<Destination> {
        let known = *self.shared.leadership.borrow();
        let leader = match self.shared.locate(known) {
            LeaderLocation::Local => self.shared.identity.member_id,
            LeaderLocation::Remote(id) => id,
            LeaderLocation::Unknown => return None,
        };
        Some(Destination {
            leader,
            term: known.term,
        })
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
        let count = next_batch_len(&self.waiting, self.admission.bytes() / self.in_flight_max());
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
        if self.in_flight.len() >= self.in_flight_max() {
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
                self.requeue(proposals);
            }
            BatchResult::InDoubt(sent) => {
                let resolved = delivery::resolve_in_doubt(self.shared.clone(), sent);
                self.in_doubt.push(Box::pin(resolved));
            }
        }
    }

    /// Returns proposals to the queue, in the order of their deadlines. Those whose callers have
    /// given up are dropped, because the callers may have repeated them on another member.
    fn requeue(&mut self, proposals: Vec<Proposal>) {
        let is_awaited = |proposal: &Proposal| !proposal.reply.is_closed();
        for proposal in proposals.into_iter().filter(is_awaited).rev() {
            let is_older = |other: &Proposal| other.deadline < proposal.deadline;
            let place = self.waiting.partition_point(is_older);
            self.waiting.insert(place, proposal);
        }
        self.expire();
    }
}

/// How many of the waiting proposals, oldest first, go into the next batch.
///
/// A batch grows with `share_bytes`, its share of the proposals without an answer. Otherwise, a disk with
/// slow syncs would limit the bytes per second.
fn next_batch_len(waiting: &VecDeque<Proposal>, share_bytes: usize) -> usize {
    let bytes_max = share_bytes.clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX);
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
            is_first || bytes <= bytes_max && is_close
        })
        .count()
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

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

    /// A9.
    #[test]
    fn batch_grows_with_the_queue() {
        for (waiting, expected) in [(3, 2), (20, 10), (400, 41)] {
            let queue = (0..waiting).map(|_| proposal(100_000, Duration::ZERO));
            assert_eq!(
                next_batch_len(&queue.collect(), waiting * 100_000 / IN_FLIGHT_MAX),
                expected
            );
        }
    }

    #[test]
    fn batch_is_bounded_in_count_bytes_and_age() {
        let batch_len = |proposals: &[(usize, u64)]| {
            let proposals = proposals.iter();
            let of =
                |(bytes, millis): &(usize, u64)| proposal(*bytes, Duration::from_millis(*millis));
            next_batch_len(&proposals.map(of).collect(), 0)
        };
        assert_eq!(batch_len(&[]), 0);
        assert_eq!(
            batch_len(&vec![(8, 0); BATCH_PROPOSALS_MAX + 1]),
            BATCH_PROPOSALS_MAX
        );

        assert_eq!(
            batch_len(&[(BATCH_BYTES_MIN + 1, 0), (8, 0)]),
            1,
            "a command above the limit is sent alone"
        );
        assert_eq!(batch_len(&[(BATCH_BYTES_MIN, 0), (8, 0)]), 1);
        assert_eq!(
            batch_len(&[(8, 0), (8, 500), (8, 501), (8, 502)]),
            2,
            "proposals of different age are separated"
        );
    }
}
