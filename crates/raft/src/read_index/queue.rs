//! The queues in which reads wait for their read index.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::rounds::{IndexSource, ROUND_TIMEOUT, run_rounds};
use crate::{
    LinearizableReadError,
    node::{LeaderLocation, Shared},
    runtime::timeout,
    wire,
};

/// Maximum number of reads that wait for the next round. Further reads wait for room in the queue.
pub(super) const READS_MAX: usize = 64 << 10;

/// A read that waits for its read index.
pub(super) struct PendingRead {
    pub(super) deadline: Duration,
    pub(super) reply: oneshot::Sender<Result<u64, LinearizableReadError>>,
}

/// The leader's response to a follower that asks for a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReadIndexResponse {
    /// The read index.
    Index(u64),
    /// There is none.
    Refused(LinearizableReadError),
}

/// Queues reads for the next round.
pub(crate) struct ReadIndexQueue {
    sender: mpsc::Sender<PendingRead>,
}

/// The receiving end of a [`ReadIndexQueue`]; see [`super::run`].
pub(crate) struct PendingReads {
    pub(super) receiver: mpsc::Receiver<PendingRead>,
}

impl ReadIndexQueue {
    /// Creates a queue and its receiving end.
    pub(crate) fn new() -> (Self, PendingReads) {
        let (sender, receiver) = mpsc::channel(READS_MAX);
        (Self { sender }, PendingReads { receiver })
    }

    /// Waits until the store has applied everything that was committed when this was called.
    pub(crate) async fn ensure_linearizable(
        &self,
        shared: &Shared,
    ) -> Result<(), LinearizableReadError> {
        if shared.single_member_term().is_some() {
            return Ok(());
        }

        let deadline = shared.now() + shared.settings.total_request_timeout;
        let index = self.read_index(deadline).await?;
        let reader = &shared.applier.reader;
        if reader
            .applied()
            .is_some_and(|applied| applied.index >= index)
        {
            return Ok(());
        }

        let left = deadline.saturating_sub(shared.now());
        let applied = reader.wait_applied(index);
        timeout(shared.runtime.clock.as_ref(), left, applied)
            .await
            .ok_or(LinearizableReadError::Timeout)
    }

    /// Answers follower `from`, which asks this member for a read index and sends its current vote.
    /// If this member is not the leader, it refuses and does not forward the request.
    pub(crate) async fn answer(
        &self,
        shared: &Shared,
        from: u64,
        vote: &[u8],
    ) -> ReadIndexResponse {
        if shared.leader() != LeaderLocation::Local {
            return ReadIndexResponse::Refused(LinearizableReadError::NotLeader);
        }

        let confirmed = match wire::decode(vote) {
            Ok(vote) => {
                let votes = vec![(from, vote)];
                shared.consensus.read_index_confirmed_by(votes).await
            }
            Err(_) => None,
        };
        let index = match confirmed {
            Some(index) => Ok(index),
            None => self.read_index(shared.now() + ROUND_TIMEOUT).await,
        };

        match index {
            Ok(index) => {
                // The follower now waits until it has applied this index, so it needs the commit
                // index at once.
                shared.applier.commit_notify.notify(from);
                ReadIndexResponse::Index(index)
            }
            Err(error) => ReadIndexResponse::Refused(error),
        }
    }

    /// Waits for the read index of the next round.
    pub(super) async fn read_index(
        &self,
        deadline: Duration,
    ) -> Result<u64, LinearizableReadError> {
        let (reply, index) = oneshot::channel();
        let read = PendingRead { deadline, reply };
        let stopped = |_| LinearizableReadError::Stopped;
        self.sender.send(read).await.map_err(stopped)?;
        index.await.unwrap_or(Err(LinearizableReadError::Stopped))
    }
}

impl PendingReads {
    /// Moves the queued reads to `waiting`, up to its bound.
    pub(super) fn drain_into(&mut self, waiting: &mut VecDeque<PendingRead>) {
        while waiting.len() < READS_MAX
            && let Ok(read) = self.receiver.try_recv()
        {
            waiting.push_back(read);
        }
    }
}

/// Queues the reads of one thread and asks for one read index for all of them.
pub struct ThreadReadQueue {
    queue: ReadIndexQueue,
    shared: Arc<Shared>,
}

impl ThreadReadQueue {
    /// Creates a queue in front of the member's queue. The returned future serves it; it runs on
    /// the thread of the reads, and ends when the queue is dropped.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        member_queue: &Arc<ReadIndexQueue>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (queue, pending) = ReadIndexQueue::new();
        let source = IndexSource::MemberQueue(member_queue.clone());
        let serve = run_rounds(shared.clone(), pending, source);
        let shared = shared.clone();
        (Self { queue, shared }, serve)
    }

    /// Waits until the local store has applied everything that any member had committed when this
    /// was called.
    pub async fn ensure_linearizable(&self) -> Result<(), LinearizableReadError> {
        self.queue.ensure_linearizable(&self.shared).await
    }
}
