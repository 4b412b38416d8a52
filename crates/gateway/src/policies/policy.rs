//! [`Policy`]: decides whether and when a request runs.

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use catena_middleware::{Deadline, Error, Language, Reason, Result, reasons};
use futures_util::TryFutureExt;
use http::Request;

use super::{
    Admission,
    limits::{LimitExceeded, OpenLimit, Place, Quota, RateLimit, RateLimits, RedisLimiter},
    metrics::PolicyMetrics,
    pool::{NoWorker, Pool, Worker},
    settings::PathPolicy,
    shedding::LoadShedder,
};

pub(crate) static RATE_LIMITED: Reason =
    Reason::new(429, "RATE_LIMITED", "请求过于频繁", "too many requests");

static TOO_MANY_OPEN: Reason = Reason::new(
    429,
    "TOO_MANY_OPEN",
    "同时进行的请求过多",
    "too many responses are open at the same time",
);

static QUEUE_FULL: Reason = Reason::new(
    503,
    "QUEUE_FULL",
    "排队的请求过多",
    "too many requests are waiting",
);

static QUEUE_TIMEOUT: Reason = Reason::new(
    503,
    "QUEUE_TIMEOUT",
    "请求排队过久",
    "the request has waited for too long",
);

/// `Retry-After` for requests that are refused because of overload.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A policy, with its state.
pub(crate) struct Policy {
    /// The name in errors and metrics.
    name: String,
    limits: RateLimits,
    open_limits: Vec<OpenLimit>,
    pool: Option<Arc<Pool>>,
    is_critical: bool,
    permits_jobs: bool,
    metrics: PolicyMetrics,
}

/// The error for a request that exceeds a rate limit.
pub(crate) struct RateLimited {
    pub(crate) error: Error,
    pub(crate) quota: Quota,
}

impl Policy {
    /// Creates a policy. The limits and the pool of the previous policy keep their state, unless
    /// their settings have changed. With `redis`, requests for shared limits are counted there.
    pub(crate) fn new(
        settings: &PathPolicy,
        previous: Option<&Self>,
        redis: Option<&RedisLimiter>,
        metrics: &PolicyMetrics,
    ) -> Self {
        let name = settings.label();
        // A limit that is listed twice would count each request twice.
        let is_first = |(at, limit): &(usize, &_)| !settings.limits[..*at].contains(limit);
        let limits = settings
            .limits
            .iter()
            .enumerate()
            .filter(is_first)
            .map(|(_, limit)| {
                let known = previous.and_then(|previous| previous.limits.find(limit));
                known
                    .cloned()
                    .unwrap_or_else(|| Arc::new(RateLimit::new(&name, limit.clone(), metrics)))
            });

        let known_open_limits = previous.map_or(&[][..], |previous| &previous.open_limits);
        let known_pool = previous.and_then(|previous| previous.pool.clone());
        let pool = settings.pool.map(|size| match known_pool {
            Some(pool) => {
                pool.set(size);
                pool
            }
            None => Arc::new(Pool::new(&name, size, metrics)),
        });

        Self {
            limits: RateLimits::new(limits.collect(), redis),
            open_limits: OpenLimit::all(settings.open_limits(), known_open_limits),
            pool,
            is_critical: settings.is_critical,
            permits_jobs: settings.permits_jobs,
            metrics: metrics.clone(),
            name,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Whether a request can run as a job.
    pub(crate) fn permits_jobs(&self) -> bool {
        self.permits_jobs
    }

    /// The path of the policy, without its methods.
    pub(crate) fn path(&self) -> &str {
        self.name.rsplit(' ').next().unwrap_or_default()
    }

    pub(crate) fn limits(&self) -> &RateLimits {
        &self.limits
    }

    /// Counts a request. Returns the remaining quota of the strictest limit, if there are limits.
    pub(crate) fn count(&self, request: &Request<Body>) -> Result<Option<Quota>, RateLimited> {
        let counted = self.limits.check(request);
        counted.map_err(|exceeded| self.rate_limited(exceeded))
    }

    /// Like [`count`](Self::count), but counts the request in Redis for shared limits. `None` if
    /// there are no shared limits or the gateway does not use Redis: call `count` then.
    pub(crate) fn count_in_redis(
        &self,
        request: &Request<Body>,
    ) -> Option<impl Future<Output = Result<Option<Quota>, RateLimited>>> {
        let future = self.limits.check_in_redis(request)?;
        Some(future.map_err(|exceeded| self.rate_limited(exceeded)))
    }

    fn rate_limited(&self, exceeded: LimitExceeded) -> RateLimited {
        RateLimited {
            error: self.refuse(&RATE_LIMITED, exceeded.wait),
            quota: exceeded.quota,
        }
    }

    /// Counts the response to a request as open, in each limit of the policy.
    pub(crate) fn take_places(&self, request: &Request<Body>) -> Result<Vec<Place>> {
        let places = self
            .open_limits
            .iter()
            .map(|limit| limit.take_place(request));
        let places: Option<Vec<Place>> = places.collect();
        places.ok_or_else(|| self.refuse(&TOO_MANY_OPEN, RETRY_AFTER))
    }

    /// Waits until the request may run.
    pub(crate) async fn admit(&self, shedder: &Arc<LoadShedder>) -> Result<Admission> {
        let admission = self.wait_for_admission(shedder).await;
        let admission = admission.map_err(|reason| self.refuse(reason, RETRY_AFTER))?;
        let time_left = Deadline::current().map(Deadline::remaining);
        match time_left.is_some_and(|left| left.is_zero()) {
            // The client no longer waits for the response.
            true => Err(Error::of(&reasons::DEADLINE_EXCEEDED)),
            false => Ok(admission),
        }
    }

    /// Waits until a request or a job may run. Does not count a refusal, because a job tries again.
    pub(crate) async fn wait_for_admission(
        &self,
        shedder: &Arc<LoadShedder>,
    ) -> Result<Admission, &'static Reason> {
        if !shedder.admits(self.is_critical) {
            return Err(&reasons::OVERLOADED);
        }
        let worker = match &self.pool {
            Some(pool) => Some(worker(pool).await?),
            None => None,
        };
        Ok(Admission {
            _worker: worker,
            in_flight: shedder.begin(self.is_critical),
            further: Vec::new(),
            places: None,
        })
    }

    /// The error for a refused request. It names the policy, so that operators know what to change.
    fn refuse(&self, reason: &'static Reason, retry_after: Duration) -> Error {
        let labels = [self.name(), reason.name];
        self.metrics.refused.with_label_values(&labels).inc();
        let message = reason.message(Language::current());
        Error::of(reason)
            .with_message(format!("{message}: {}", self.name))
            .with_metadata("policy", self.name())
            .with_retry_after(retry_after)
    }
}

async fn worker(pool: &Arc<Pool>) -> Result<Worker, &'static Reason> {
    pool.worker().await.map_err(|reason| match reason {
        NoWorker::QueueFull => &QUEUE_FULL,
        NoWorker::Timeout => &QUEUE_TIMEOUT,
    })
}

#[cfg(test)]
mod tests {
    use catena_telemetry::metrics::Registry;
    use futures_util::FutureExt;
    use tokio::sync::oneshot;
    use tokio_util::task::TaskTracker;

    use super::*;
    use crate::policies::settings::PoolSettings;

    /// A policy with a single worker and no queue.
    fn policy(metrics: &PolicyMetrics) -> Policy {
        let settings = PathPolicy {
            pool: Some(PoolSettings {
                workers: 1,
                queue: 0,
            }),
            ..PathPolicy::unlimited("/work")
        };
        Policy::new(&settings, None, None, metrics)
    }

    #[tokio::test]
    async fn waiting_jobs_do_not_count_as_refused() {
        let metrics = PolicyMetrics::register(&Registry::new().unwrap()).unwrap();
        let policy = policy(&metrics);
        let shedder = Arc::new(LoadShedder::new());
        let refused = || {
            let labels = ["/work", "QUEUE_FULL"];
            metrics.refused.with_label_values(&labels).get()
        };
        let _running = policy.wait_for_admission(&shedder).await.ok().unwrap();
        let reason = policy.wait_for_admission(&shedder).await.err().unwrap();
        assert_eq!((reason.name, refused()), ("QUEUE_FULL", 0));
        let error = policy.admit(&shedder).await.err().unwrap();
        assert!(error.is(&QUEUE_FULL));
        assert_eq!(refused(), 1);
    }

    #[tokio::test]
    async fn a_task_keeps_the_worker_after_the_client_has_disconnected() {
        let metrics = PolicyMetrics::register(&Registry::new().unwrap()).unwrap();
        let policy = policy(&metrics);
        let shedder = Arc::new(LoadShedder::new());
        let tasks = TaskTracker::new();
        let (finish, work) = oneshot::channel::<()>();
        let admission = policy.wait_for_admission(&shedder).await.ok().unwrap();
        let request = admission.run(async {
            let task = tasks.spawn(Admission::move_to_task(work));
            task.await.is_ok()
        });
        // The request is dropped while the task runs.
        assert!(request.now_or_never().is_none());
        assert!(policy.wait_for_admission(&shedder).await.is_err());

        finish.send(()).unwrap();
        tasks.close();
        tasks.wait().await;
        assert!(policy.wait_for_admission(&shedder).await.is_ok());
    }
}
