//! [`Records`]: the idempotency keys and their responses in the store.
//!
//! A record is stored at `/idempotency/v1/{namespace}/{hash of the user and the idempotency key}`.
//! While the request is running, the record has a short lease. So if the gateway is killed, the
//! idempotency key can soon be used again.

use std::{sync::Arc, time::Duration};

use catena_app::Kv;
use catena_client::{
    pb::{PutRequest, TxnRequest},
    request::{self, Operation},
};
use catena_middleware::error::{Error, Reason, Result, reasons};
use serde::{Deserialize, Serialize};

use super::response::StoredResponse;

/// How long a request may run.
pub(super) const RUNNING_MAX: Duration = Duration::from_secs(60);

/// The TTL of a running request's record. After a request that has taken [`RUNNING_MAX`], there is
/// still time to store the response.
const RUNNING_TTL: Duration = Duration::from_secs(70);

/// How long a response is stored.
const STORED_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// `Retry-After` while the first request is running.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The first request with the key has no response yet.
pub(crate) static IDEMPOTENCY_KEY_IN_USE: Reason = Reason::new(
    409,
    "IDEMPOTENCY_KEY_IN_USE",
    "使用此幂等键的请求仍在处理",
    "a request with this idempotency key is still running",
);

/// The key belongs to another request.
pub(crate) static IDEMPOTENCY_KEY_REUSED: Reason = Reason::new(
    422,
    "IDEMPOTENCY_KEY_REUSED",
    "此幂等键已用于另一个请求",
    "this idempotency key belongs to a different request",
);

/// The lease with which this gateway has claimed a job. It is an extension of the job's request.
///
/// The record of the request gets the same lease. So if the gateway is killed, the record expires
/// together with the claim, and the next gateway that claims the job can execute the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobLease(pub(crate) i64);

/// The records of a namespace.
pub(super) struct Records {
    kv: Arc<dyn Kv>,
    prefix: String,
}

/// The stored value of a record.
#[derive(Deserialize, Serialize)]
struct StoredRecord {
    /// Identifies the request.
    fingerprint: String,
    /// The response, once there is one.
    response: Option<StoredResponse>,
}

/// The record of an idempotency key, as a request finds it.
pub(super) enum Record {
    /// The key is new, and now belongs to this request.
    New(RunningRecord),
    /// The request was executed before, and had this response.
    Finished(StoredResponse),
}

/// The record of a running request.
pub(super) struct RunningRecord {
    key: String,
    /// The store's revision at which the record was created.
    revision: i64,
    fingerprint: String,
}

impl Records {
    pub(super) fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self {
            kv,
            prefix: format!("/idempotency/v1/{namespace}/"),
        }
    }

    /// Finds or creates the record with this id, for the request with this fingerprint.
    pub(super) async fn begin(
        &self,
        id: &str,
        fingerprint: String,
        job: Option<JobLease>,
    ) -> Result<Record> {
        let key = format!("{}{id}", self.prefix);
        let running = StoredRecord {
            fingerprint: fingerprint.clone(),
            response: None,
        };

        let lease = match job {
            Some(JobLease(lease)) => lease,
            // If the record already exists, this lease is not used, and expires.
            None => self.lease(RUNNING_TTL).await?,
        };
        let put = put(&key, &running, lease)?;
        let txn = TxnRequest {
            compare: vec![request::absent(key.clone())],
            success: vec![put.op()],
            failure: vec![request::get(key.clone()).op()],
        };

        let response = match self.kv.txn(txn).await {
            Ok(response) => response,
            Err(error) => {
                if job.is_none() {
                    // The store may have created the record, but no request runs.
                    let _ignored = self.kv.lease_revoke(lease).await;
                }
                return Err(store_error(error));
            }
        };

        if response.succeeded {
            let revision = response.header.unwrap_or_default().revision;
            return Ok(Record::New(RunningRecord {
                key,
                revision,
                fingerprint,
            }));
        }

        let found = response.responses.first().map(request::range_response);
        let found = found.unwrap_or_default();
        let found = found.kvs.first().map(|kv| kv.view());
        let record: Option<StoredRecord> = found
            .as_ref()
            .and_then(|kv| serde_json::from_slice(&kv.value).ok());
        match record {
            Some(found) if found.fingerprint != fingerprint => {
                Err(Error::of(&IDEMPOTENCY_KEY_REUSED))
            }
            Some(StoredRecord {
                response: Some(response),
                ..
            }) => Ok(Record::Finished(response)),
            // An earlier attempt of the same job has created the record, but got no response from
            // the store.
            Some(_) if job.is_some() && found.as_ref().is_some_and(|kv| kv.lease == lease) => {
                Ok(Record::New(RunningRecord {
                    key,
                    revision: found.map_or(0, |kv| kv.create_revision),
                    fingerprint,
                }))
            }
            Some(_) | None => Err(Error::of(&IDEMPOTENCY_KEY_IN_USE).with_retry_after(RETRY_AFTER)),
        }
    }

    /// Stores the response of a request. If there is none, deletes the record, so that the next
    /// request with the key is executed. After an error, it can be called again.
    pub(super) async fn finish(
        &self,
        record: &RunningRecord,
        response: Option<StoredResponse>,
    ) -> Result<()> {
        let RunningRecord {
            key,
            revision,
            fingerprint,
        } = record;

        let operation = match response {
            Some(_) => {
                let finished = StoredRecord {
                    fingerprint: fingerprint.clone(),
                    response,
                };
                put(key, &finished, self.lease(STORED_FOR).await?)?.op()
            }
            None => request::delete(key.clone()).op(),
        };

        let txn = TxnRequest {
            // If the record has expired, the key can belong to another request.
            compare: vec![request::created_at(key.clone(), *revision)],
            success: vec![operation],
            failure: Vec::new(),
        };
        self.kv.txn(txn).await.map_err(store_error)?;
        Ok(())
    }

    /// Grants a lease that is not renewed.
    async fn lease(&self, ttl: Duration) -> Result<i64> {
        let ttl_secs = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        let lease = self.kv.lease_grant(request::grant(ttl_secs)).await;
        Ok(lease.map_err(store_error)?.id)
    }
}

/// The request that stores a record.
fn put(key: &str, value: &StoredRecord, lease: i64) -> Result<PutRequest> {
    let value = serde_json::to_vec(value).map_err(Error::internal)?;
    Ok(PutRequest {
        lease,
        ..request::put(key.to_owned(), value)
    })
}

fn store_error(error: catena_client::Error) -> Error {
    Error::of(&reasons::UNAVAILABLE)
        .with_retry_after(RETRY_AFTER)
        .with_source(error)
}
