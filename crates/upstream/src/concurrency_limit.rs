//! [`ConcurrencyLimit`]: limits how many calls wait for a service at the same time.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use catena_telemetry::trace::Span;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

/// How long a call waits for its turn. Short peaks are absorbed; during longer ones, an error is
/// better than a queue.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// Limits how many calls wait for a service at the same time. So a slow service cannot take all
/// connections and memory of its callers.
pub(super) struct ConcurrencyLimit(Semaphore);

impl ConcurrencyLimit {
    pub(super) fn new(calls: u32) -> Arc<Self> {
        Arc::new(Self(Semaphore::new(calls as usize)))
    }

    /// Waits for the call's turn. `None` if this takes too long.
    pub(super) async fn acquire(&self) -> Option<SemaphorePermit<'_>> {
        match self.0.try_acquire() {
            Ok(permit) => Some(permit),
            Err(_busy) => {
                let started = Instant::now();
                let permit = Box::pin(timeout(WAIT_MAX, self.0.acquire())).await;
                if let Some(span) = Span::current() {
                    span.waited("waited for the concurrency limit", started.elapsed());
                }
                permit.ok()?.ok()
            }
        }
    }
}
