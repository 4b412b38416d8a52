//! The memory of large responses that clients have not read yet.
//!
//! Each size has its own pool. So a small read never waits for pages of 3 MB, these never wait for
//! lists of 100 MB, and these never wait for a list of the whole store.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;

use crate::clients::{FairQueue, QueuePlaces, Resource};

/// Enough for the response to a small read, with its framing and the margin of a second attempt.
const SMALL_BYTES_MAX: usize = 600 << 10;
pub(super) const SMALL_POOL_BYTES: usize = 32 << 20;

/// Responses up to this size share [`PAGE_POOL_BYTES`].
const PAGE_BYTES_MAX: usize = 4 << 20;
pub(super) const PAGE_POOL_BYTES: usize = 32 << 20;

/// Larger responses share this memory. Those that exceed it are sent one at a time.
pub(super) const LIST_POOL_BYTES: usize = 128 << 20;

/// The memory that one permit stands for.
const PERMIT_BYTES: usize = 4 << 10;

pub(crate) struct ResponseMemory {
    small: Arc<Pool>,
    pages: Arc<Pool>,
    lists: Arc<Pool>,
    oversized: Arc<Pool>,
}

struct Pool {
    queue: FairQueue,
    bytes: usize,
    /// Each waiting read holds a clone.
    waiting: Arc<()>,
}

/// The memory of one response. It is released when this is dropped.
pub(crate) struct ResponseReservation {
    pool: Arc<Pool>,
    permits: OwnedSemaphorePermit,
}

impl Pool {
    fn new(resource: Resource, bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            queue: FairQueue::new(resource, bytes / PERMIT_BYTES),
            bytes,
            waiting: Arc::default(),
        })
    }

    /// A response that is larger than the pool takes all of it.
    fn permits_for(&self, bytes: usize) -> u32 {
        bytes.min(self.bytes).div_ceil(PERMIT_BYTES) as u32
    }
}

impl ResponseMemory {
    pub(crate) fn new() -> Self {
        Self {
            small: Pool::new(Resource::SmallMemory, SMALL_POOL_BYTES),
            pages: Pool::new(Resource::PageMemory, PAGE_POOL_BYTES),
            lists: Pool::new(Resource::ListMemory, LIST_POOL_BYTES),
            oversized: Pool::new(Resource::OversizedMemory, PERMIT_BYTES),
        }
    }

    pub(super) fn try_reserve(&self, bytes: usize) -> Option<ResponseReservation> {
        let pool = self.pool_for(bytes);
        let permits = pool.queue.try_acquire(pool.permits_for(bytes))?;
        Some(ResponseReservation { pool, permits })
    }

    pub(super) async fn reserve(&self, client: &QueuePlaces, bytes: usize) -> ResponseReservation {
        let pool = self.pool_for(bytes);
        let _waiting = pool.waiting.clone();
        let permits = pool.queue.acquire(client, pool.permits_for(bytes)).await;
        ResponseReservation { pool, permits }
    }

    fn pool_for(&self, bytes: usize) -> Arc<Pool> {
        if bytes <= SMALL_BYTES_MAX {
            self.small.clone()
        } else if bytes <= PAGE_BYTES_MAX {
            self.pages.clone()
        } else if bytes <= LIST_POOL_BYTES {
            self.lists.clone()
        } else {
            self.oversized.clone()
        }
    }
}

impl ResponseReservation {
    /// The size of the largest response that fits.
    pub(super) fn bytes(&self) -> usize {
        if self.pool.queue.resource == Resource::OversizedMemory {
            return usize::MAX;
        }
        self.permits.num_permits() * PERMIT_BYTES
    }

    /// Releases all but `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let needed = self.pool.permits_for(bytes) as usize;
        let spare = self.permits.num_permits().saturating_sub(needed);
        drop(self.permits.split(spare));
    }

    /// Whether another read is waiting for this memory.
    pub(crate) fn is_awaited(&self) -> bool {
        Arc::strong_count(&self.pool.waiting) > 1
    }
}
