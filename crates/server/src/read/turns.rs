//! Runs reads on blocking threads. Small reads have their own turns, so they never wait for large ones.

use catena_api::errors;
use catena_runtime::Runtime;
use catena_store::{ReadCost, ReadMeter};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use crate::clients::{FairQueue, QueuePlaces, Resource};
use crate::server::run_blocking;

/// Number of small reads that run at a time, and also of large ones. Reads are bound by the CPU, so
/// a higher limit would not make them faster.
pub(super) const CONCURRENT_READS_MAX: usize = 4;

/// The work of a small read, such as that of the instances of a service.
const SMALL_READ_LIMIT: ReadCost = ReadCost {
    keys: 512,
    record_bytes: 512 << 10,
    ..ReadCost::UNLIMITED
};

/// The work that a read or a watch does without leaving its client thread.
pub(crate) const CLIENT_THREAD_LIMIT: ReadCost = ReadCost {
    records: 16,
    ..SMALL_READ_LIMIT
};

/// One attempt to read. It returns `None` if it has exceeded the limit of its meter.
type Attempt<T> = Box<dyn FnMut(&ReadMeter) -> Option<T> + Send>;

pub(crate) struct ReadTurns {
    runtime: Runtime,
    small: FairQueue,
    large: FairQueue,
}

impl ReadTurns {
    pub(crate) fn new(runtime: Runtime) -> Self {
        Self {
            runtime,
            small: FairQueue::new(Resource::SmallRead, CONCURRENT_READS_MAX),
            large: FairQueue::new(Resource::LargeRead, CONCURRENT_READS_MAX),
        }
    }

    /// Runs a read of any size.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        client: &QueuePlaces,
        attempt: Attempt<T>,
    ) -> Result<T, Status> {
        let read = self
            .run_within(client, ReadCost::UNLIMITED, attempt)
            .await?;
        read.ok_or_else(|| errors::TOO_MANY_REQUESTS.into())
    }

    /// Runs a read. Returns `None` if it exceeds `limit`.
    pub(super) async fn run_within<T: Send + 'static>(
        &self,
        client: &QueuePlaces,
        limit: ReadCost,
        attempt: Attempt<T>,
    ) -> Result<Option<T>, Status> {
        // While no large read waits, there is no need to find out whether this one is small.
        if let Some(turn) = self.large.try_acquire(1) {
            return Ok(self.attempt(turn, limit, attempt).await?.ok());
        }

        let turn = self.small.acquire(client, 1).await;
        let attempt = match self.attempt(turn, SMALL_READ_LIMIT, attempt).await? {
            Ok(read) => return Ok(Some(read)),
            Err(attempt) => attempt,
        };

        let turn = self.large.acquire(client, 1).await;
        Ok(self.attempt(turn, limit, attempt).await?.ok())
    }

    /// Gives the attempt back if it has exceeded the limit.
    async fn attempt<T: Send + 'static>(
        &self,
        turn: OwnedSemaphorePermit,
        limit: ReadCost,
        mut attempt: Attempt<T>,
    ) -> Result<Result<T, Attempt<T>>, Status> {
        let read = move || {
            // The read continues if its caller is dropped, so it holds the turn itself.
            let _turn = turn;
            attempt(&ReadMeter::new(limit)).ok_or(attempt)
        };
        run_blocking(&self.runtime, "read", read).await
    }
}
