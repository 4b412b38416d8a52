//! [`Destination`]: a server that receives spans or log lines, and the queue before it.

use std::{sync::Arc, time::Duration};

use catena_telemetry::{metrics::prometheus::IntCounter, trace::FinishedSpan};
use catena_util::ExponentialBackoff;
use futures_util::FutureExt;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::server::Failure;

/// The most items in one request. They stay below gRPC's usual limit of 4 MiB.
const BATCH_MAX: usize = 512;

/// The most items that wait for a destination.
const WAITING_MAX: usize = 32 * BATCH_MAX;

/// The pause before a batch is sent again. It doubles after each attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// A batch that still fails after this time is dropped. The time outlasts the restart of a collector.
const RETRY_TIME: Duration = Duration::from_secs(15);

/// The same, if the server asks for pauses. It is also the longest pause.
const THROTTLED_TIME: Duration = Duration::from_secs(300);

/// A server that receives spans or log lines.
#[tonic::async_trait]
pub(crate) trait Destination<T = FinishedSpan>: Send + Sync + 'static {
    async fn send(&self, items: &[Arc<T>]) -> Result<Rejected, Failure>;
}

/// OTLP's partial success: the items that a server has rejected for good. A reason alone is a warning.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Rejected {
    pub(crate) count: u64,
    pub(crate) reason: String,
}

/// The items that wait for a destination.
pub(crate) struct Queue<T = FinishedSpan> {
    sender: mpsc::Sender<(Vec<Arc<T>>, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
    dropped: IntCounter,
}

impl<T: Send + Sync + 'static> Queue<T> {
    /// Starts the task that sends. It ends when the queue is dropped and empty. `what` names the items.
    pub(crate) fn start(
        (name, what): (&'static str, &'static str),
        destination: Arc<dyn Destination<T>>,
        [sent, dropped]: [IntCounter; 2],
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let (sender, mut receiver) = mpsc::channel(WAITING_MAX);
        let queue = Self {
            sender,
            room: Arc::new(Semaphore::new(WAITING_MAX)),
            dropped: dropped.clone(),
        };

        let delivery = async move {
            let (mut is_failing, mut has_rejected) = (false, false);
            while let Some((mut items, _room)) = receiver.recv().await {
                while items.len() <= BATCH_MAX / 2
                    && let Ok((more, _room)) = receiver.try_recv()
                {
                    items.extend(more);
                }

                let result = deliver(&*destination, &items, || receiver.is_closed()).await;
                match &result {
                    Err(Failure { cause, .. }) if !is_failing && !receiver.is_closed() => {
                        tracing::warn!(
                            destination = name,
                            cause,
                            "cannot export {what}; they are dropped"
                        );
                    }
                    Ok(_) if is_failing => {
                        tracing::info!(destination = name, "{what} are exported again")
                    }
                    Ok(rejected) if !has_rejected && *rejected != Rejected::default() => {
                        has_rejected = true;
                        let Rejected { count, reason } = rejected;
                        tracing::warn!(
                            destination = name,
                            count,
                            reason,
                            "the destination rejects some {what}"
                        );
                    }
                    _ => {}
                }

                is_failing = result.is_err();
                let count = items.len() as u64;
                let rejected = result.map_or(count, |rejected| rejected.count.min(count));
                dropped.inc_by(rejected);
                sent.inc_by(count - rejected);
            }
        };
        tasks.spawn(delivery.boxed());
        queue
    }

    /// Never waits. `lost` is the number of items that were dropped earlier.
    pub(crate) fn push(&self, items: &[Arc<T>], lost: u64) {
        self.dropped.inc_by(lost);
        for part in items.chunks(BATCH_MAX / 2) {
            let room = self.room.clone().try_acquire_many_owned(part.len() as u32);
            if !room.is_ok_and(|room| self.sender.try_send((part.to_vec(), room)).is_ok()) {
                self.dropped.inc_by(part.len() as u64);
            }
        }
    }
}

/// Repeats a request with exponential backoff and jitter, and never earlier than the server asks.
async fn deliver<T: 'static>(
    destination: &dyn Destination<T>,
    items: &[Arc<T>],
    is_stopping: impl Fn() -> bool,
) -> Result<Rejected, Failure> {
    let started = Instant::now();
    let mut backoff = ExponentialBackoff::new(FIRST_PAUSE, PAUSE_MAX);
    let mut limit = RETRY_TIME;
    loop {
        let failure = match destination.send(items).await {
            Err(failure) if failure.is_temporary && !is_stopping() => failure,
            result => return result,
        };
        if failure.retry_after.is_some() {
            limit = THROTTLED_TIME;
        }

        let asked = failure.retry_after.unwrap_or_default().min(THROTTLED_TIME);
        if started.elapsed() > limit {
            // The pause also applies to the next batch.
            sleep(asked).await;
            return Err(failure);
        }
        let pause = backoff.next_pause().mul_f64(rand::random_range(0.8..1.2));
        sleep(asked.max(pause)).await;
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// Asks for a pause of a minute at its first request, and rejects one item of each later one.
    #[derive(Default)]
    struct Throttling(Mutex<Vec<(Instant, usize)>>);

    #[tonic::async_trait]
    impl Destination<u8> for Throttling {
        async fn send(&self, items: &[Arc<u8>]) -> Result<Rejected, Failure> {
            let mut requests = self.0.lock();
            requests.push((Instant::now(), items.len()));
            match requests.len() {
                1 => Err(Failure::temporary("busy").after(Some(Duration::from_secs(60)))),
                _ => Ok(Rejected {
                    count: 1,
                    reason: String::new(),
                }),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttled_queue_waits_and_then_delivers_everything() {
        let counters = ["sent", "dropped"].map(|name| IntCounter::new(name, name).unwrap());
        let (server, mut tasks) = (Arc::new(Throttling::default()), JoinSet::new());
        let queue = Queue::<u8>::start(("a", "b"), server.clone(), counters.clone(), &mut tasks);
        for _tick in 0..200 {
            queue.push(&[Arc::new(0)], 0);
            sleep(Duration::from_millis(250)).await;
        }
        sleep(Duration::from_secs(11)).await;
        let requests = server.0.lock();
        let seen = requests
            .iter()
            .map(|(at, items)| ((*at - requests[0].0).as_secs(), *items));
        assert_eq!(Vec::from_iter(seen), [(0, 1), (60, 1), (60, 199)]);
        assert_eq!(counters.map(|it| it.get()), [198, 2]);
    }
}
