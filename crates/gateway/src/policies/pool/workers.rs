//! [`Pool`]: runs a limited number of requests at a time.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use catena_telemetry::metrics::prometheus::{Histogram, IntGauge};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::timeout};

use super::{overload::OverloadDetector, queue::Queue};
use crate::policies::{metrics::PolicyMetrics, settings::PoolSettings};

/// The longest time that a request waits for a worker.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// The most requests that wait while the pool is overloaded. One request is enough to keep the workers
/// busy, because the next one arrives soon.
const OVERLOADED_QUEUE_MAX: usize = 1;

/// The workers and the queue of a policy.
pub(crate) struct Pool {
    state: Mutex<State>,
    queue_length: IntGauge,
    queue_seconds: Histogram,
}

struct State {
    settings: PoolSettings,
    /// The number of workers that run a request. As long as it is below the limit, the queue is
    /// empty.
    busy: usize,
    queue: Queue<oneshot::Sender<Worker>>,
    overload: OverloadDetector,
}

impl State {
    /// The most requests that may wait.
    fn queue_max(&self, now: Instant) -> usize {
        match self.overload.is_overloaded(now) {
            true => self.settings.queue.min(OVERLOADED_QUEUE_MAX),
            false => self.settings.queue,
        }
    }
}

/// The right to run a request. When it is dropped, the next request runs.
pub(crate) struct Worker {
    pool: Arc<Pool>,
    started: Instant,
}

/// The reasons for which a request gets no worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoWorker {
    /// Too many requests are waiting.
    QueueFull,
    /// The request has waited for too long.
    Timeout,
}

impl Pool {
    /// `policy` is the name of the policy.
    pub(crate) fn new(policy: &str, settings: PoolSettings, metrics: &PolicyMetrics) -> Self {
        Self {
            state: Mutex::new(State {
                settings,
                busy: 0,
                queue: Queue::new(),
                overload: OverloadDetector::new(Instant::now()),
            }),
            queue_length: metrics.queue_length.with_label_values(&[policy]),
            queue_seconds: metrics.queue_seconds.with_label_values(&[policy]),
        }
    }

    /// Waits for a worker.
    pub(crate) async fn worker(self: &Arc<Self>) -> Result<Worker, NoWorker> {
        let start = Instant::now();
        let (id, turn) = {
            let mut state = self.state.lock();
            state.overload.count_arrival();
            if state.busy < state.settings.workers {
                state.busy += 1;
                return Ok(self.new_worker(start));
            }
            if state.queue.len() >= state.queue_max(start) {
                return Err(NoWorker::QueueFull);
            }

            let (sender, turn) = oneshot::channel();
            let id = state.queue.push(sender, start);
            self.update_length(&state);
            (id, turn)
        };

        let _waiting = QueueGuard { pool: self, id };
        let turn = timeout(WAIT_MAX, turn).await;
        self.queue_seconds.observe(start.elapsed().as_secs_f64());
        if let Some(span) = catena_telemetry::trace::Span::current() {
            span.waited("waited for a worker", start.elapsed());
        }
        turn.ok().and_then(Result::ok).ok_or(NoWorker::Timeout)
    }

    /// Changes the settings. Requests that already run or wait stay, even if there are now too many.
    pub(crate) fn set(self: &Arc<Self>, settings: PoolSettings) {
        self.state.lock().settings = settings;
        while let Some(worker) = self.additional_worker() {
            // Dropping the worker starts the next request.
            drop(worker);
        }
    }

    /// An idle worker, if there is one while requests are waiting. That is the case after the
    /// number of workers was increased.
    fn additional_worker(self: &Arc<Self>) -> Option<Worker> {
        let mut state = self.state.lock();
        if state.busy >= state.settings.workers || state.queue.len() == 0 {
            return None;
        }
        state.busy += 1;
        Some(self.new_worker(Instant::now()))
    }

    fn new_worker(self: &Arc<Self>, started: Instant) -> Worker {
        Worker {
            pool: self.clone(),
            started,
        }
    }

    /// Passes a worker that has become free to the next request. `started` is when the worker began
    /// the request that has just ended.
    fn serve_next(self: &Arc<Self>, started: Instant) {
        let now = Instant::now();
        let next = {
            let mut state = self.state.lock();
            let workers = state.settings.workers;
            state.overload.count_finished(started, now, workers);
            let next = match state.busy > workers {
                true => None,
                false => state.queue.pop(now),
            };
            state.busy -= usize::from(next.is_none());
            self.update_length(&state);
            next
        };

        if let Some(next) = next {
            // If that request has ended in the meantime, the worker is dropped, which starts
            // another request.
            let _ended = next.send(self.new_worker(now));
        }
    }

    fn update_length(&self, state: &State) {
        self.queue_length
            .set(i64::try_from(state.queue.len()).unwrap_or(i64::MAX));
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.pool.serve_next(self.started);
    }
}

/// Removes a request from the queue when it is dropped.
struct QueueGuard<'a> {
    pool: &'a Pool,
    id: u64,
}

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.queue.remove(self.id);
        self.pool.update_length(&state);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use catena_telemetry::metrics::Registry;
    use futures_util::{FutureExt, poll};

    use super::*;

    fn pool(workers: usize, queue: usize) -> Arc<Pool> {
        let metrics = PolicyMetrics::register(&Registry::new().unwrap()).unwrap();
        Arc::new(Pool::new("test", PoolSettings { workers, queue }, &metrics))
    }

    #[tokio::test]
    async fn a_free_worker_serves_the_next_request() {
        let pool = pool(1, 1);
        let first = pool.worker().await.unwrap();
        let mut second = pin!(pool.worker());
        assert!(poll!(second.as_mut()).is_pending());
        assert_eq!(pool.queue_length.get(), 1);
        let third = pool.worker().await;
        assert_eq!(third.err(), Some(NoWorker::QueueFull));
        drop(first);
        let _second = second.await.unwrap();
        assert_eq!(pool.queue_length.get(), 0);
    }

    #[tokio::test]
    async fn requests_do_not_wait_for_long() {
        let pool = pool(1, 1);
        let _first = pool.worker().await.unwrap();
        assert_eq!(pool.worker().await.err(), Some(NoWorker::Timeout));
        assert_eq!(pool.queue_length.get(), 0);
    }

    #[tokio::test]
    async fn overloaded_pool_lets_only_one_request_wait() {
        let pool = pool(1, 5);
        let _running = pool.worker().await.unwrap();
        {
            // Ten requests arrive while the worker serves one for a minute.
            let overload = &mut pool.state.lock().overload;
            (0..10).for_each(|_| overload.count_arrival());
            let started = Instant::now();
            overload.count_finished(started, started + Duration::from_secs(60), 1);
        }
        let mut waiting = pin!(pool.worker());
        assert!(poll!(waiting.as_mut()).is_pending());
        assert_eq!(pool.worker().await.err(), Some(NoWorker::QueueFull));
    }

    #[tokio::test]
    async fn no_worker_is_lost_with_a_request() {
        let pool = pool(1, 5);
        let first = pool.worker().await.unwrap();
        {
            let mut gone = pin!(pool.worker());
            let mut served = pin!(pool.worker());
            assert!(poll!(gone.as_mut()).is_pending());
            assert!(poll!(served.as_mut()).is_pending());
            // The worker is given to a request that ends before it runs.
            drop(first);
        }
        let worker = pool.worker().now_or_never();
        assert!(worker.is_some_and(|worker| worker.is_ok()));
    }

    #[tokio::test]
    async fn settings_can_change_while_requests_wait() {
        let pool = pool(1, 5);
        let first = pool.worker().await.unwrap();
        let mut second = pin!(pool.worker());
        assert!(poll!(second.as_mut()).is_pending());

        pool.set(PoolSettings {
            workers: 2,
            queue: 0,
        });

        let second = second.await.unwrap();
        pool.set(PoolSettings {
            workers: 1,
            queue: 0,
        });
        drop(first);
        assert_eq!(pool.worker().await.err(), Some(NoWorker::QueueFull));
        drop(second);
        assert!(pool.worker().await.is_ok());
    }
}
