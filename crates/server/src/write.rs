//! The path of a write: quota check, validation, size limit, permission, Raft proposal, second quota
//! check.
//!
//! Clients can observe this order, which is etcd's: when the database is over its quota, even an
//! invalid put is answered with "database space exceeded". etcd checks the quota again when it
//! applies a write: the write takes effect, but the client gets the error. Here the member that
//! proposed the write does the second check. The other members check their databases regularly; see
//! [`Server::monitor_quota`].

use std::time::Duration;

use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_store::{
    AuthError, Command, Error, Identity, Operation, Outcome, Request, Response, check, quota,
};
use prost::Message;
use tonic::Status;

use crate::{
    audit::AuditedWrite,
    auth::{Caller, Credentials},
    error::to_status,
    server::{Server, StartStage},
};

/// etcd measures a request together with an internal header (request id, tags and lengths). This is
/// the size of that header.
const INTERNAL_HEADER_BYTES: usize = 18;

/// How often a member checks the size of its database after writes through other members. In this
/// time, a cluster writes far less than the default quota.
const QUOTA_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Files below this size consist mostly of the engine's own pages: redb needs up to 128 KiB for a
/// few keys. Only their data count against the quota, so that a smaller quota still admits writes.
const SMALL_FILES_BYTES: u64 = 256 << 10;

impl Server {
    /// Validates and replicates a client's request. Returns the response and its header.
    pub(crate) async fn write(
        &self,
        caller: &Caller,
        request: Request,
    ) -> Result<(Response, pb::ResponseHeader), Status> {
        let cost = if self.may_use_reserve(&request) {
            0
        } else {
            quota::cost(&request)
        };
        if let Err(status) = self.admit_write(&request, cost).await {
            if let Some(mut audited) = AuditedWrite::begin(self, caller, &request) {
                audited.end(Err(&status));
            }
            return Err(status);
        }

        let outcome = self.propose_for(caller, request).await?;
        let response = outcome.result.map_err(to_status)?;
        self.metrics.mvcc.count(&response);

        // The store contains the write already, so its cost is not added again.
        if cost > 0 && !self.has_space_for(0) {
            Box::pin(self.confirm_no_space(0)).await?;
        }

        let header = self.header_with_term(outcome.revision, outcome.position.term);
        Ok((response, header))
    }

    /// Checks the quota, the request and its size. The first put after a loss of data also handles that loss.
    async fn admit_write(&self, request: &Request, cost: u64) -> Result<(), Status> {
        if cost > 0 && !self.has_space_for(cost) {
            Box::pin(self.confirm_no_space(cost)).await?;
        }
        self.check(request).map_err(to_status)?;
        if encoded_len(request) + INTERNAL_HEADER_BYTES > self.config.max_request_bytes {
            return Err(errors::REQUEST_TOO_LARGE.into());
        }
        Ok(())
    }

    /// Replicates a request of the member itself, without validation.
    pub(crate) async fn propose(&self, request: Request) -> Result<Outcome, Status> {
        Box::pin(self.propose_for(&Caller::MEMBER, request)).await
    }

    /// Replicates a request, and records the result in the audit log.
    async fn propose_for(&self, caller: &Caller, request: Request) -> Result<Outcome, Status> {
        let mut audited = AuditedWrite::begin(self, caller, &request);
        let result = self
            .replicate(caller, request, audited.as_deref_mut())
            .await;
        if let Some(audited) = &mut audited {
            audited.end(result.as_ref());
        }
        result
    }

    /// Replicates a request if the caller may make it. This check only keeps refused requests out
    /// of the log: the store decides when it applies the command.
    async fn replicate(
        &self,
        caller: &Caller,
        mut request: Request,
        mut audited: Option<&mut AuditedWrite<'_>>,
    ) -> Result<Outcome, Status> {
        let mut may_repeat = matches!(
            caller.credentials,
            Credentials::Token(_) | Credentials::Verified(Identity::Member)
        );
        loop {
            let identity = self.authorize(caller, Operation::Command(&request)).await?;
            if let Some(audited) = &mut audited {
                audited.set_identity(&identity);
            }

            // A member that has not yet applied that authentication is enabled ignores credentials.
            // The store then refuses the command, and the member proposes it again with them.
            let copy =
                (may_repeat && identity == Identity::Anonymous).then(|| Box::new(request.clone()));
            let pending = self.metrics.pending_proposal();
            let command = Command { identity, request };
            let proposed = if self.may_use_reserve(&command.request) {
                // This raises the alarms again that the member knows, so they must be current.
                Box::pin(self.ensure_linearizable()).await?;
                Box::pin(self.propose_despite_alarms(command)).await
            } else {
                self.node.propose(command).await
            };
            let outcome = proposed.inspect(|_| pending.succeed()).map_err(to_status)?;
            match (copy, &outcome.result) {
                (Some(copy), Err(Error::Auth(AuthError::UserEmpty))) => request = *copy,
                _ => return Ok(outcome),
            }
            may_repeat = false;
        }
    }

    fn check(&self, request: &Request) -> Result<(), Error> {
        match request {
            Request::Put(put) => check::put(put),
            Request::DeleteRange(delete) => check::delete_range(delete),
            Request::Txn(txn) => check::txn(txn, self.config.max_txn_ops),
            Request::Compact(_)
            | Request::LeaseGrant(_)
            | Request::LeaseRevoke(_)
            | Request::LeaseCheckpoint(_)
            | Request::Alarm(_)
            | Request::Member(_)
            | Request::Auth(_)
            | Request::ClusterVersion(_) => Ok(()),
        }
    }

    /// Whether the database stays below the quota if it grows by `bytes`.
    fn has_space_for(&self, bytes: u64) -> bool {
        let Some(quota) = self.config.quota() else {
            return true;
        };
        self.size_for_quota().saturating_add(bytes) < quota
    }

    /// The bytes that count against the quota.
    pub(crate) fn size_for_quota(&self) -> u64 {
        let sizes = self.reader.sizes();
        let stored = match sizes.physical < SMALL_FILES_BYTES {
            true => sizes.in_use,
            false => sizes.physical,
        };
        // Recently applied writes are not in the files yet. They count, since a burst of writes
        // would otherwise exceed the quota by far.
        stored + self.reader.unflushed_bytes()
    }

    /// Raises this member's NOSPACE alarm when writes through other members have filled its
    /// database, which may be larger than theirs. Runs until the member stops.
    pub(crate) async fn monitor_quota(&self) {
        // The writes that a returning member applies first may have been cleaned up since.
        self.reached(StartStage::Ready).await;
        let mut checked = self.reader.quota_write_count();
        loop {
            self.runtime.clock.sleep(QUOTA_CHECK_INTERVAL).await;
            let writes = self.reader.quota_write_count();
            if writes != checked && !self.has_space_for(0) {
                let _status_for_client = self.confirm_no_space(0).await;
            }
            checked = writes;
        }
    }

    /// Called when there seems to be no room for `bytes`. If that is true, this raises the member's
    /// NOSPACE alarm unless it is already active, and returns the error for the client.
    async fn confirm_no_space(&self, bytes: u64) -> Result<(), Status> {
        let alarm = pb::AlarmMember {
            member_id: self.node.member_id(),
            alarm: pb::AlarmType::Nospace.into(),
        };
        if !self.reader.alarms().contains(&alarm) {
            // An alarm stops the writes of the whole cluster. A member that is behind may be about
            // to receive a snapshot with much less data.
            self.ensure_linearizable().await?;
            if self.has_space_for(bytes) {
                return Ok(());
            }

            tracing::warn!(
                quota_size_bytes = self.config.quota(),
                "message exceeded backend quota; raising alarm"
            );

            let raise = Request::Alarm(pb::AlarmRequest {
                action: pb::alarm_request::AlarmAction::Activate.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            });

            // If this fails, the next request tries again. The client gets the error in any case.
            if let Err(error) = self.propose(raise).await {
                tracing::warn!(error = error.message(), "failed to raise alarm");
            }
        }
        Err(errors::NO_SPACE.into())
    }
}

fn encoded_len(request: &Request) -> usize {
    match request {
        Request::Put(request) => request.encoded_len(),
        Request::DeleteRange(request) => request.encoded_len(),
        Request::Txn(request) => request.encoded_len(),
        Request::Compact(request) => request.encoded_len(),
        Request::LeaseGrant(request) => request.encoded_len(),
        Request::LeaseRevoke(request) => request.encoded_len(),
        Request::Alarm(request) => request.encoded_len(),
        // Only an administrator can make this large, up to the size limit of a message.
        Request::Auth(_) => 0,
        // Only members propose these, so no client can make them large.
        Request::LeaseCheckpoint(_) | Request::Member(_) | Request::ClusterVersion(_) => 0,
    }
}

/// The store returned a response of the wrong type. That is a bug in this program, and must not
/// stop the member.
pub(crate) fn unexpected_response() -> Status {
    tracing::error!("store returned a response of an unexpected type");
    Status::internal("unexpected response type")
}
