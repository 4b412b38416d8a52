//! A semaphore that serves clients in turn.
//!
//! Each client has one place in the queue, and its other requests wait for that place. So a request
//! has at most one request of each other client ahead of it, however many these have sent.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

/// What a queue is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    SmallRead,
    LargeRead,
    SmallMemory,
    PageMemory,
    ListMemory,
    OversizedMemory,
    PasswordHash,
}

/// The places of one client, one for each [`Resource`].
#[derive(Default)]
pub(crate) struct QueuePlaces([Mutex<()>; 7]);

/// Clones share their permits.
#[derive(Clone)]
pub(crate) struct FairQueue {
    pub(crate) resource: Resource,
    permits: Arc<Semaphore>,
}

impl FairQueue {
    pub(crate) fn new(resource: Resource, permits: usize) -> Self {
        Self {
            resource,
            permits: Arc::new(Semaphore::new(permits)),
        }
    }

    /// Fails if too few permits are free, or if a request is waiting.
    pub(crate) fn try_acquire(&self, count: u32) -> Option<OwnedSemaphorePermit> {
        self.permits.clone().try_acquire_many_owned(count).ok()
    }

    pub(crate) async fn acquire(&self, places: &QueuePlaces, count: u32) -> OwnedSemaphorePermit {
        let _place = places.0[self.resource as usize].lock().await;
        let permit = self.permits.clone().acquire_many_owned(count).await;
        permit.expect("the semaphore is never closed")
    }
}
