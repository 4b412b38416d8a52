//! Admission control: bounds the proposals that have no answer yet.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use super::batcher::BATCH_PROPOSALS_MAX;

/// Maximum number of bytes of proposals without an answer: bounds the memory that a slow disk can
/// make a member use.
const ADMITTED_BYTES_MAX: usize = 128 << 20;

/// Up to this many proposals are admitted however long they wait: two batches in flight and two in
/// the queue.
const QUEUED_MIN: usize = 4 * BATCH_PROPOSALS_MAX;

/// With more than [`QUEUED_MIN`] proposals, the member is overloaded when they wait this long
/// although a leader takes batches. New proposals are then refused at once. Otherwise every client
/// would wait until its request times out.
const QUEUE_DELAY_MAX: Duration = Duration::from_secs(1);

/// Counts proposals that were admitted and have no answer yet.
#[derive(Default)]
pub(super) struct Admission {
    proposals: AtomicUsize,
    bytes: AtomicUsize,
    /// How long the oldest proposal of the last batch had waited, in milliseconds.
    delay_millis: AtomicU64,
}

/// Counts one proposal in [`Admission`] until it is dropped.
pub(super) struct Permit {
    bytes: usize,
    admission: Arc<Admission>,
}

impl Admission {
    /// Admits a proposal of `bytes`; `None` if the member is overloaded.
    pub(super) fn admit(self: &Arc<Self>, bytes: usize) -> Option<Permit> {
        let admitted_bytes = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.proposals.fetch_add(1, Ordering::Relaxed);
        let permit = Permit {
            bytes,
            admission: self.clone(),
        };
        let has_room = admitted_bytes <= ADMITTED_BYTES_MAX && !self.is_overloaded();
        has_room.then_some(permit)
    }

    /// The bytes of the proposals without an answer.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Records how long the oldest proposal of a batch has waited.
    pub(super) fn record_delay(&self, delay: Duration) {
        let millis = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        self.delay_millis.store(millis, Ordering::Relaxed);
    }

    /// Whether proposals arrive faster than they are replicated.
    fn is_overloaded(&self) -> bool {
        let delay = Duration::from_millis(self.delay_millis.load(Ordering::Relaxed));
        self.proposals.load(Ordering::Relaxed) > QUEUED_MIN && delay > QUEUE_DELAY_MAX
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.admission
            .bytes
            .fetch_sub(self.bytes, Ordering::Relaxed);
        self.admission.proposals.fetch_sub(1, Ordering::Relaxed);
    }
}
