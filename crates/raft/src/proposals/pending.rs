//! Local clients that wait for the outcomes of a batch.
//!
//! A batch is registered before it is sent. Every member applies every entry; the member that finds
//! one of its own batches there answers the clients that wait for it.

use std::collections::HashMap;

use catena_store::Outcome;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::batch::BatchId;

/// The batches that this process has proposed and not applied yet. The admission of proposals
/// bounds their number.
pub(crate) struct PendingBatches {
    proposer_id: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next_seq: u64,
    /// The value of `next_seq` when the last snapshot was installed.
    seq_at_snapshot: u64,
    waiting: HashMap<u64, oneshot::Sender<Vec<Outcome>>>,
}

impl PendingBatches {
    /// `proposer_id` is a random number that identifies this process until it ends; see
    /// [`BatchId`].
    pub(crate) fn new(proposer_id: u64) -> Self {
        Self {
            proposer_id,
            state: Mutex::default(),
        }
    }

    /// Returns the id for a new batch, and the receiver of its outcomes.
    pub(crate) fn register(&self) -> (BatchId, oneshot::Receiver<Vec<Outcome>>) {
        let (sender, outcomes) = oneshot::channel();
        let mut state = self.state.lock();
        let seq = state.next_seq;
        state.next_seq += 1;
        state.waiting.insert(seq, sender);
        (
            BatchId {
                proposer_id: self.proposer_id,
                seq,
            },
            outcomes,
        )
    }

    /// Removes a batch whose outcomes are not needed any more.
    pub(crate) fn forget(&self, id: BatchId) {
        self.state.lock().waiting.remove(&id.seq);
    }

    /// Records that a snapshot replaces entries, which this member will never apply.
    pub(crate) fn skip_entries(&self) {
        let mut state = self.state.lock();
        state.seq_at_snapshot = state.next_seq;
    }

    /// Whether a snapshot may contain the effects of this batch, which then gets no outcomes.
    pub(crate) fn may_be_skipped(&self, id: BatchId) -> bool {
        id.seq < self.state.lock().seq_at_snapshot
    }

    /// Whether this process has proposed the batch.
    pub(crate) fn is_own(&self, id: BatchId) -> bool {
        id.proposer_id == self.proposer_id
    }

    /// Delivers the outcomes of an applied batch, if this process proposed it.
    pub(crate) fn deliver(&self, id: BatchId, outcomes: Vec<Outcome>) {
        if !self.is_own(id) {
            return;
        }
        let waiting = self.state.lock().waiting.remove(&id.seq);
        if let Some(sender) = waiting {
            // The proposer may have given up at its deadline.
            let _receiver_dropped = sender.send(outcomes);
        }
    }
}
