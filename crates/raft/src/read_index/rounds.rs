//! Rounds: each obtains one read index for all reads that wait when it begins.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use catena_runtime::NetError;

use super::{
    probe::SinglePeerProbe,
    queue::{PendingRead, PendingReads, READS_MAX, ReadIndexQueue, ReadIndexResponse},
    votes,
};
use crate::{
    LinearizableReadError,
    batch_delay::{BatchDelay, DELAY_MAX},
    node::{LeaderLocation, Shared},
    wire::{self, method},
};

/// A round without an answer is repeated after this time, as in etcd.
pub(super) const ROUND_TIMEOUT: Duration = Duration::from_millis(500);

/// Pause before a round that was refused at once is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Where a round obtains its read index.
pub(super) enum IndexSource {
    /// From the leader, which a quorum confirms.
    Quorum,
    /// From the queue of this member. Its round begins after the request, so the index is new
    /// enough.
    MemberQueue(Arc<ReadIndexQueue>),
}

/// Runs the rounds of this member until its queue is closed.
pub(crate) async fn run(shared: Arc<Shared>, queue: PendingReads) {
    run_rounds(shared, queue, IndexSource::Quorum).await;
}

pub(super) async fn run_rounds(shared: Arc<Shared>, mut queue: PendingReads, source: IndexSource) {
    let mut waiting = VecDeque::new();
    let (mut probe, mut batch_delay) = (SinglePeerProbe::default(), BatchDelay::default());
    let mut is_busy = false;
    loop {
        if waiting.is_empty() {
            match queue.receiver.recv().await {
                Some(read) => waiting.push_back(read),
                None => return,
            }
        }

        // Reads that other tasks send in the same turn of the runtime share this round. The turn costs a
        // system call, so a member with one read at a time saves it.
        if is_busy {
            tokio::task::yield_now().await;
        }
        queue.drain_into(&mut waiting);

        if batch_delay.poll_delay(waiting.len(), shared.now()) {
            let mut delay = shared.runtime.clock.sleep(DELAY_MAX);
            while batch_delay.poll_delay(waiting.len(), shared.now()) {
                tokio::select! {
                    biased;
                    Some(read) = queue.receiver.recv(), if waiting.len() < READS_MAX => {
                        waiting.push_back(read);
                    }
                    () = &mut delay => {}
                }
                queue.drain_into(&mut waiting);
            }
        }

        let reads = waiting.len();
        let result = match &source {
            IndexSource::Quorum => quorum_read_index(&shared, &mut probe).await,
            IndexSource::MemberQueue(queue) => queue.read_index(shared.now() + ROUND_TIMEOUT).await,
        };
        waiting = answer(&shared, waiting, result);

        let (answered, queued) = (reads - waiting.len(), queue.receiver.len());
        is_busy = reads + queued > 1;
        batch_delay.batch_done(answered, waiting.len() + queued, shared.now());
        if !waiting.is_empty() {
            shared.wait_for_leader_change(RETRY_PAUSE).await;
        }
    }
}

/// Obtains a read index, on a follower from the leader.
async fn quorum_read_index(
    shared: &Shared,
    probe: &mut SinglePeerProbe,
) -> Result<u64, LinearizableReadError> {
    let known = *shared.leadership.borrow();
    match shared.locate(known) {
        LeaderLocation::Local => {
            if let Some(index) = probe.read_index(shared).await {
                return Ok(index);
            }
            let index = votes::confirmed_read_index(shared, ROUND_TIMEOUT).await;
            index.ok_or(match shared.stop.get() {
                Some(_) => LinearizableReadError::Stopped,
                None => LinearizableReadError::Timeout,
            })
        }
        LeaderLocation::Remote(leader) => {
            let vote = shared.current_vote();
            let call = shared
                .network
                .call(leader, method::READ_INDEX, vote, ROUND_TIMEOUT);
            let answer = tokio::select! {
                biased;
                answer = call => answer,
                () = shared.deposed(leader, known.term) => Err(NetError::Timeout),
            };

            match answer.map(|answer| wire::decode_message(&answer)) {
                Ok(Ok(ReadIndexResponse::Index(index))) => Ok(index),
                Ok(Ok(ReadIndexResponse::Refused(_)) | Err(_)) | Err(_) => {
                    Err(LinearizableReadError::Timeout)
                }
            }
        }
        LeaderLocation::Unknown => {
            shared.wait_for_leader_change(ROUND_TIMEOUT).await;
            Err(LinearizableReadError::NoLeader)
        }
    }
}

/// Answers the reads that have a read index or are past their deadline. Returns the others, for the
/// next round.
fn answer(
    shared: &Shared,
    waiting: VecDeque<PendingRead>,
    result: Result<u64, LinearizableReadError>,
) -> VecDeque<PendingRead> {
    let now = shared.now();
    let mut unanswered = VecDeque::new();
    let waiting = waiting.into_iter();
    for read in waiting.filter(|read| !read.reply.is_closed()) {
        let answer = match result {
            Ok(index) => Ok(index),
            Err(LinearizableReadError::Stopped) => Err(LinearizableReadError::Stopped),
            Err(_) if read.deadline <= now => Err(LinearizableReadError::Timeout),
            Err(_) => {
                unanswered.push_back(read);
                continue;
            }
        };
        // The caller may have given up.
        let _receiver_dropped = read.reply.send(answer);
    }
    unanswered
}
