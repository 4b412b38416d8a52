//! [`JobStore`]: the jobs of a namespace in the store.
//!
//! | key below `/jobs/v1/{namespace}/` | exists | value |
//! |---|---|---|
//! | `queue/{name}` | until the job is done | the user, if there is authentication |
//! | `queue/{name}/claim` | while a gateway runs the job; it has a lease that this gateway renews | empty |
//! | `requests/{name}` | until the job is done | the request |
//! | `responses/{name}` | when the job is done | the response |
//! | `users/{user}/waiting/{name}` | until the job is done, only with authentication | empty |
//! | `users/{user}/done/{name}` | when the job is done, only with authentication | empty |
//!
//! The name of a job is a hash of its creator and its id. So only its creator can find it.
//!
//! The keys below `queue/` are small, because all gateways watch them. Those below `users/` are
//! only counted, for the limits of each user.

use std::{collections::HashSet, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_app::Kv;
use catena_client::{
    Watcher,
    pb::{
        PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
        range_request::{SortOrder, SortTarget},
    },
    request::{self, Operation},
};
use catena_middleware::error::{Error, Result, reasons};

use super::{
    jobs::{TOO_MANY_JOBS, TOO_MANY_JOBS_OF_USER},
    request::JobRequest,
    response::JobResponse,
};
use crate::idempotency::hash;

/// How long a job can wait, and how long its response is stored.
const STORED_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// The most jobs that wait or run, each with a request of up to 1 MiB. Concurrent requests can
/// exceed the limit slightly.
const UNFINISHED_MAX: i64 = 500;

/// The most stored responses, each with up to 64 KiB.
const DONE_MAX: i64 = 10_000;

/// A user can have a tenth of these jobs and responses, so that one user cannot block the others.
/// The message of [`TOO_MANY_JOBS_OF_USER`] has the numbers.
const USER_DIVISOR: i64 = 10;

/// `Retry-After` if there are too many jobs, or if the store does not answer.
const RETRY_AFTER: Duration = Duration::from_secs(5);

const CLAIM: &str = "/claim";

/// The folders below `users/{user}/`. Despite its name, `waiting` also has the jobs that run.
const UNFINISHED: &str = "waiting";
const DONE: &str = "done";

/// The jobs of a namespace.
pub(super) struct JobStore {
    kv: Arc<dyn Kv>,
    prefix: String,
}

/// A job that no gateway runs.
pub(super) struct WaitingJob {
    name: String,
    /// Its creator. Empty without authentication, and for jobs of older gateways.
    pub(super) user: String,
    /// The store's revision at which the job was created.
    revision: i64,
}

/// A job that this gateway runs.
pub(super) struct ClaimedJob {
    name: String,
    /// The store's revision at which the job was claimed.
    revision: i64,
    /// The lease of the stored request.
    lease: i64,
    /// `None` if the stored request is invalid.
    pub(super) request: Option<JobRequest>,
}

impl ClaimedJob {
    /// The id, for the log.
    pub(super) fn id(&self) -> &str {
        match &self.request {
            Some(request) => &request.head.id,
            None => &self.name,
        }
    }

    /// The user who created the job. Empty without authentication.
    pub(super) fn user(&self) -> &str {
        let request = self.request.as_ref();
        request.map_or("", |request| request.head.user.as_str())
    }
}

/// The state of a job, as its creator sees it.
pub(super) enum JobState {
    Queued,
    Running,
    Done(JobResponse),
}

/// The name of a job in the store. `user` identifies its creator.
pub(super) fn job_name(user: &str, id: &str) -> String {
    hash(&[user.as_bytes(), id.as_bytes()])
}

impl JobStore {
    pub(super) fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self {
            kv,
            prefix: format!("/jobs/v1/{namespace}/"),
        }
    }

    pub(super) fn kv(&self) -> Arc<dyn Kv> {
        self.kv.clone()
    }

    /// Stores a new job. Fails if there are too many, or too many of the same user.
    pub(super) async fn add(&self, name: &str, request: &JobRequest) -> Result<()> {
        let record = request.encode()?;
        let user = &request.head.user;
        self.check_limits(user).await?;

        let lease = self.lease().await?;
        let mut success = vec![
            put(self.request_key(name), record, lease),
            put(self.queue_key(name), user.clone().into(), lease),
        ];
        if !user.is_empty() {
            let key = self.user_key(user, UNFINISHED, name);
            success.push(put(key, Bytes::new(), lease));
        }

        let txn = TxnRequest {
            compare: Vec::new(),
            success,
            failure: Vec::new(),
        };
        if let Err(error) = self.kv.txn(txn).await {
            // The store may have the job, but its client is told to send the request again.
            let _ignored = self.kv.lease_revoke(lease).await;
            return Err(store_error(error));
        }
        Ok(())
    }

    async fn check_limits(&self, user: &str) -> Result<()> {
        let limits = [
            (UNFINISHED_MAX / USER_DIVISOR, &TOO_MANY_JOBS_OF_USER),
            (DONE_MAX / USER_DIVISOR, &TOO_MANY_JOBS_OF_USER),
            (UNFINISHED_MAX, &TOO_MANY_JOBS),
            (DONE_MAX, &TOO_MANY_JOBS),
        ];

        // Without authentication, there are no keys of users.
        let prefixes = [
            self.user_key(user, UNFINISHED, ""),
            self.user_key(user, DONE, ""),
            self.request_key(""),
            self.response_key(""),
        ];

        let counted = self.read(prefixes.map(|prefix| RangeRequest {
            count_only: true,
            ..request::get_prefix(prefix)
        }));
        let counted = counted.await?;
        let mut counted = counted.iter().zip(limits);
        match counted.find(|(range, (max, _))| range.count >= *max) {
            Some((_, (_, reason))) => Err(Error::of(reason).with_retry_after(RETRY_AFTER)),
            None => Ok(()),
        }
    }

    /// The state of a job; `None` if there is no such job.
    pub(super) async fn state(&self, name: &str) -> Result<Option<JobState>> {
        let keys = [
            self.response_key(name),
            self.claim_key(name),
            self.queue_key(name),
        ];

        let found = self.read(keys.map(request::get)).await?;
        let mut values = found
            .iter()
            .map(|range| range.kvs.first().map(|kv| kv.value()));
        if let Some(Some(response)) = values.next() {
            let invalid = || Error::internal("the stored response of a job is invalid");
            let response = JobResponse::decode(&response).ok_or_else(invalid)?;
            return Ok(Some(JobState::Done(response)));
        }

        let is_claimed = values.next().flatten().is_some();
        let is_queued = values.next().flatten().is_some();
        Ok(match (is_queued, is_claimed) {
            (true, true) => Some(JobState::Running),
            (true, false) => Some(JobState::Queued),
            (false, _) => None,
        })
    }

    /// Reads several ranges at the same revision.
    async fn read<const N: usize>(&self, ranges: [RangeRequest; N]) -> Result<Vec<RangeResponse>> {
        let txn = TxnRequest {
            compare: Vec::new(),
            success: ranges.into_iter().map(Operation::op).collect(),
            failure: Vec::new(),
        };
        let response = self.kv.txn(txn).await.map_err(store_error)?;
        Ok(response
            .responses
            .iter()
            .map(request::range_response)
            .collect())
    }

    /// Follows the changes of the queue.
    pub(super) async fn watch(&self) -> catena_client::Result<Watcher> {
        let queue = request::watch_prefix(self.queue_key(""));
        self.kv.watch(queue).await
    }

    /// The jobs that no gateway runs, oldest first.
    pub(super) async fn waiting(&self) -> catena_client::Result<Vec<WaitingJob>> {
        let prefix = self.queue_key("");
        let queue = RangeRequest {
            sort_order: SortOrder::Ascend.into(),
            sort_target: SortTarget::Create.into(),
            ..request::get_prefix(prefix.clone())
        };

        let response = self.kv.range(queue).await?;
        let jobs = response.kvs.iter().filter_map(|kv| {
            let kv = kv.view();
            let name = std::str::from_utf8(&kv.key).ok()?.strip_prefix(&prefix)?;
            Some(WaitingJob {
                name: name.to_owned(),
                user: String::from_utf8_lossy(&kv.value).into_owned(),
                revision: kv.create_revision,
            })
        });

        let (claims, mut jobs): (Vec<_>, Vec<_>) = jobs.partition(|job| job.name.ends_with(CLAIM));
        let claimed = claims
            .iter()
            .filter_map(|claim| claim.name.strip_suffix(CLAIM));
        let claimed: HashSet<&str> = claimed.collect();
        jobs.retain(|job| !claimed.contains(job.name.as_str()));
        Ok(jobs)
    }

    /// Claims a job with this lease. Returns `None` if another gateway was faster.
    pub(super) async fn claim(
        &self,
        job: &WaitingJob,
        lease: i64,
    ) -> catena_client::Result<Option<ClaimedJob>> {
        let claim = self.claim_key(&job.name);
        let put = PutRequest {
            lease,
            ..request::put(claim.clone(), "")
        };
        let txn = TxnRequest {
            compare: vec![
                request::absent(claim),
                request::created_at(self.queue_key(&job.name), job.revision),
            ],
            success: vec![put.op(), request::get(self.request_key(&job.name)).op()],
            failure: Vec::new(),
        };

        let response = self.kv.txn(txn).await?;
        if !response.succeeded {
            return Ok(None);
        }

        let found = response.responses.get(1).map(request::range_response);
        let found = found.unwrap_or_default();
        let record = found.kvs.first();
        Ok(Some(ClaimedJob {
            name: job.name.clone(),
            revision: response.header.unwrap_or_default().revision,
            lease: record.map_or(0, |record| record.view().lease),
            request: record.and_then(|record| JobRequest::decode(&record.value())),
        }))
    }

    /// Stores the response of a job. It has no effect if this gateway has lost its claim, because
    /// then another gateway runs the job.
    pub(super) async fn finish(&self, job: &ClaimedJob, response: &JobResponse) -> Result<()> {
        let lease = self.lease().await?;
        let claim = self.claim_key(&job.name);
        let mut success = vec![
            put(self.response_key(&job.name), response.encode()?, lease),
            request::delete(claim.clone()).op(),
            request::delete(self.queue_key(&job.name)).op(),
            request::delete(self.request_key(&job.name)).op(),
        ];

        let user = job.user();
        if !user.is_empty() {
            let (unfinished, done) = (
                self.user_key(user, UNFINISHED, &job.name),
                self.user_key(user, DONE, &job.name),
            );
            success.push(request::delete(unfinished).op());
            success.push(put(done, Bytes::new(), lease));
        }

        let txn = TxnRequest {
            compare: vec![request::created_at(claim, job.revision)],
            success,
            failure: Vec::new(),
        };
        let stored = self.kv.txn(txn).await.map_err(store_error)?;

        // A lease without keys would stay in the store until it expires.
        let unused = match stored.succeeded {
            true => job.lease,
            false => lease,
        };
        let _ignored = self.kv.lease_revoke(unused).await;
        Ok(())
    }

    /// A lease that is not renewed, so its keys are deleted after [`STORED_FOR`].
    async fn lease(&self) -> Result<i64> {
        let ttl_secs = i64::try_from(STORED_FOR.as_secs()).unwrap_or(i64::MAX);
        let lease = self.kv.lease_grant(request::grant(ttl_secs)).await;
        Ok(lease.map_err(store_error)?.id)
    }

    fn queue_key(&self, name: &str) -> String {
        format!("{}queue/{name}", self.prefix)
    }

    fn claim_key(&self, name: &str) -> String {
        format!("{}queue/{name}{CLAIM}", self.prefix)
    }

    fn request_key(&self, name: &str) -> String {
        format!("{}requests/{name}", self.prefix)
    }

    fn response_key(&self, name: &str) -> String {
        format!("{}responses/{name}", self.prefix)
    }

    fn user_key(&self, user: &str, folder: &str, name: &str) -> String {
        format!("{}users/{user}/{folder}/{name}", self.prefix)
    }
}

/// The operation that stores a key with a lease.
fn put(key: String, value: Bytes, lease: i64) -> RequestOp {
    let put = PutRequest {
        lease,
        ..request::put(key, value)
    };
    put.op()
}

fn store_error(error: catena_client::Error) -> Error {
    Error::of(&reasons::UNAVAILABLE)
        .with_retry_after(RETRY_AFTER)
        .with_source(error)
}
