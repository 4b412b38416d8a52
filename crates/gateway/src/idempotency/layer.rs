//! [`IdempotencyKeys`]: the middleware for idempotency keys.

use std::{num::NonZeroU32, sync::Arc, time::Duration};

use axum::{
    Router,
    body::Body,
    extract::{MatchedPath, Request, State},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
};
use catena_app::App;
use catena_client::Backoff;
use catena_middleware::{
    RequestContext,
    admit::body,
    error::{Error, Reason, Result, reasons},
    rate_limit::RateLimiter,
    recover,
};
use futures_util::FutureExt;
use http::HeaderValue;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::TaskTracker;

use super::{
    key::{self, HEADER, fingerprint, hash},
    records::{IDEMPOTENCY_KEY_IN_USE, JobLease, RUNNING_MAX, Record, Records, RunningRecord},
    response::StoredResponse,
};
use crate::{endpoints::Endpoint, policies::Admission};

/// The number of requests with a key that a user can send at once to one gateway, and again per day
/// after that. Each key needs space in the store for a day.
const KEYS_MAX: u32 = 10_000;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The pause before a job tries again to use its key.
const JOB_PAUSE: Duration = Duration::from_secs(1);

/// How long a gateway tries to store a response. The record of a running request expires this long
/// after [`RUNNING_MAX`], so there is always enough time.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The pauses between the attempts to store a response.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// The user has sent too many keys.
pub(crate) static TOO_MANY_IDEMPOTENCY_KEYS: Reason = Reason::new(
    429,
    "TOO_MANY_IDEMPOTENCY_KEYS",
    "幂等键过多",
    "too many idempotency keys",
);

/// The middleware. Clones share the state.
#[derive(Clone)]
pub(crate) struct IdempotencyKeys {
    records: Arc<Records>,
    /// Limits the requests with a key, by user.
    limiter: Arc<RateLimiter<String>>,
    /// The requests in progress.
    tasks: TaskTracker,
}

impl IdempotencyKeys {
    pub(crate) fn new(app: &App) -> Self {
        let tasks = TaskTracker::new();
        let running = tasks.clone();
        // Shutdown also waits for requests whose clients have disconnected.
        app.on_stop(async move {
            running.close();
            running.wait().await;
        });
        let burst = NonZeroU32::new(KEYS_MAX).unwrap_or(NonZeroU32::MIN);
        Self {
            records: Arc::new(Records::new(app.kv(), app.namespace())),
            limiter: Arc::new(RateLimiter::new(burst, DAY / KEYS_MAX)),
            tasks,
        }
    }

    /// Puts the routes of a router behind the middleware. `endpoints` tell which of them accept keys.
    pub(crate) fn wrap(&self, router: Router, endpoints: &[Endpoint]) -> Router {
        let accepting = endpoints
            .iter()
            .copied()
            .filter(Endpoint::accepts_idempotency_key);
        router.layer(from_fn_with_state(
            (self.clone(), accepting.collect()),
            handle,
        ))
    }
}

async fn handle(
    State((keys, accepting)): State<(IdempotencyKeys, Arc<[Endpoint]>)>,
    request: Request,
    next: Next,
) -> Result<Response> {
    if !request.headers().contains_key(HEADER) || !is_one_of(&request, &accepting) {
        return Ok(next.run(request).await);
    }

    let (mut head, body) = request.into_parts();
    let job = head.extensions.get::<JobLease>().copied();
    let key = key::read(&head.headers)?;
    let user = key::user(&head);
    let body = body::read(body).await?;

    // The number of jobs has its own limit, and the client of a job cannot send the request again.
    if job.is_none()
        && let Err(wait) = keys.limiter.check(&user)
    {
        return Err(Error::of(&TOO_MANY_IDEMPOTENCY_KEYS).with_retry_after(wait));
    }

    let id = hash(&[user.as_bytes(), key.as_bytes()]);
    let fingerprint = fingerprint(&head, &body);
    // A response with an unknown outcome is not stored, so the service must recognise the retry itself.
    let scoped_key = HeaderValue::try_from(&id).map_err(Error::internal)?;
    head.headers.insert(HEADER, scoped_key);
    let handler = next.run(Request::from_parts(head, Body::from(body)));
    let (records, tasks) = (keys.records.clone(), keys.tasks.clone());
    let execution = execute(records, tasks, id, fingerprint, job, handler);
    if job.is_some() {
        // A job that is stopped must not continue in a task, because another gateway runs it again.
        return execution.await;
    }

    // The task continues if the client disconnects, so it must keep the worker of the request.
    let execution = Admission::move_to_task(execution);
    let task = match RequestContext::current() {
        Some(context) => keys.tasks.spawn(context.scope(execution).boxed()),
        None => keys.tasks.spawn(execution.boxed()),
    };
    task.await.map_err(Error::internal)?
}

/// Executes a request and stores its response, unless there is already a response for the key.
async fn execute(
    records: Arc<Records>,
    tasks: TaskTracker,
    id: String,
    fingerprint: String,
    job: Option<JobLease>,
    handler: impl Future<Output = Response>,
) -> Result<Response> {
    let record = match begin(&records, &id, fingerprint, job).await? {
        Record::New(record) => record,
        Record::Finished(response) => return Ok(response.replay()),
    };
    let response = match timeout(RUNNING_MAX, recover::catch(handler)).await {
        Ok(Ok(response)) => response,
        Ok(Err(panic)) => panic.into_response(),
        Err(_late) => Error::of(&reasons::DEADLINE_EXCEEDED).into_response(),
    };

    let (response, copy) = StoredResponse::copy(response).await;
    if records.finish(&record, copy.clone()).await.is_err() {
        // Without the record, the request would be executed again.
        let storing = store(records, record, copy);
        match job {
            // The record has the lease of the job, so the job must not end before the response is
            // stored.
            Some(_) => storing.await,
            // The client gets its response in the meantime.
            None => {
                tasks.spawn(storing.boxed());
            }
        }
    }
    Ok(response)
}

/// Stores the response of a request after a failed attempt.
async fn store(records: Arc<Records>, record: RunningRecord, response: Option<StoredResponse>) {
    let deadline = Instant::now() + STORE_TIMEOUT;
    let mut backoff = BACKOFF;
    loop {
        let pause = backoff.pause(&mut rand::rng());
        sleep(pause).await;
        let Err(error) = records.finish(&record, response.clone()).await else {
            return;
        };
        if Instant::now() >= deadline {
            tracing::warn!(
                %error,
                "cannot store the response to a request with an idempotency key"
            );
            return;
        }
    }
}

/// Finds or creates the record of a request. A job waits until the store responds and no other
/// request uses the key, because its client cannot send the request again.
async fn begin(
    records: &Records,
    id: &str,
    fingerprint: String,
    job: Option<JobLease>,
) -> Result<Record> {
    loop {
        let found = records.begin(id, fingerprint.clone(), job).await;
        let can_retry = found.as_ref().is_err_and(|error| {
            error.is(&IDEMPOTENCY_KEY_IN_USE) || error.is(&reasons::UNAVAILABLE)
        });
        if job.is_none() || !can_retry {
            return found;
        }
        sleep(JOB_PAUSE).await;
    }
}

fn is_one_of(request: &Request, endpoints: &[Endpoint]) -> bool {
    let Some(path) = request.extensions().get::<MatchedPath>() else {
        return false;
    };
    endpoints
        .iter()
        .any(|route| route.method == request.method() && route.path == path.as_str())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use framework::fake_store::FakeStore;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_is_stored_after_an_interruption() {
        for job in [None, Some(JobLease(7))] {
            let store = FakeStore::new();
            store.add_lease(7);
            let records = Arc::new(Records::new(store.kv(), "default"));
            let tasks = TaskTracker::new();
            let executed = AtomicU32::new(0);
            let send = || {
                let handler = async {
                    executed.fetch_add(1, Relaxed);
                    let lost = catena_client::Error::Lost("interrupted by the test".to_owned());
                    store.fail_txns(vec![lost; 3]);
                    "created".into_response()
                };
                let (records, tasks) = (records.clone(), tasks.clone());
                let (id, fingerprint) = ("id".to_owned(), "request".to_owned());
                execute(records, tasks, id, fingerprint, job, handler)
            };

            let first = send().await.unwrap();
            assert!(!first.headers().contains_key("idempotency-replayed"));
            tasks.close();
            tasks.wait().await;

            let second = send().await.unwrap();
            assert!(second.headers().contains_key("idempotency-replayed"));
            assert_eq!(executed.load(Relaxed), 1, "{job:?}");
        }
    }
}
