//! Requests that only the leader can answer: lease renewal and remaining TTL.
//!
//! The leader answers them itself, after a quorum has confirmed its leadership. Other members
//! forward them to the leader over the peer port, and retry until the request times out. Renewals
//! are batched: all renewals that a client has sent on a stream are handled with one confirmation
//! of leadership and one peer call.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use catena_api::errors;
use catena_raft::{CUSTOM_METHOD_MIN, Handler, Node};
use catena_runtime::{BoxFuture, NetError};
use catena_store::codec;
use serde::{Serialize, de::DeserializeOwned};
use tonic::Status;

use super::{expiry, lessor::Renewal};
use crate::server::Server;

/// Peer method that renews leases.
const RENEW: u32 = CUSTOM_METHOD_MIN;
/// Peer method that returns the remaining TTL of a lease.
const REMAINING: u32 = CUSTOM_METHOD_MIN + 1;

/// Delay before the next attempt to find the leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Delay before a renewal is tried again while the lease is being revoked or checkpointed.
const PENDING_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// How long an answer waits for the leader's store to apply the entries in its log.
const APPLY_WAIT_MAX: Duration = Duration::from_millis(200);

/// The TTL of each renewed lease in seconds; 0 if the lease does not exist.
type Ttls = Vec<i64>;

/// Why the leader did not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
enum LeaderCallError {
    /// The member is not the leader. The caller tries the current one.
    NotLeader,
    /// The member considers itself the leader, but no quorum has confirmed it.
    Unconfirmed,
    /// Leadership was lost during the request.
    LeaderChanged,
    /// The request timed out.
    Timeout,
}

impl Server {
    /// Renews leases in order, on the current leader.
    pub(crate) async fn renew_leases(&self, ids: &[i64]) -> Result<Ttls, Status> {
        self.call_leader(RENEW, &ids, || self.renew_locally(ids))
            .await
    }

    /// The remaining TTL of a lease in whole seconds; `None` if the lease does not exist.
    pub(crate) async fn lease_remaining_secs(&self, id: i64) -> Result<Option<i64>, Status> {
        self.call_leader(REMAINING, &id, || self.remaining_locally(id))
            .await
    }

    async fn call_leader<Q, A, F>(
        &self,
        method: u32,
        request: &Q,
        local: impl Fn() -> F,
    ) -> Result<A, Status>
    where
        Q: Serialize,
        A: DeserializeOwned,
        F: Future<Output = Result<A, LeaderCallError>>,
    {
        let result = self.with_request_timeout(async {
            loop {
                let leadership = self.leadership();
                let answer = match leadership.leader {
                    None => Err(LeaderCallError::NotLeader),
                    Some(id) if id == self.node.member_id() => local().await,
                    Some(id) => {
                        self.call_remote_leader(id, method, codec::encode(request))
                            .await
                    }
                };

                match answer {
                    Err(LeaderCallError::NotLeader | LeaderCallError::LeaderChanged) => {
                        self.runtime.clock.sleep(RETRY_INTERVAL).await
                    }
                    answered => return answered,
                }
            }
        });

        match result.await {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(LeaderCallError::Unconfirmed)) => Err(errors::NOT_PRIMARY_LESSOR.into()),
            Some(Err(_)) | None => match self.leader() {
                Some(_) => Err(errors::TIMEOUT.into()),
                None => Err(errors::NO_LEADER.into()),
            },
        }
    }

    /// Calls the leader. Gives up as soon as another member becomes the leader, so that no lease
    /// expires because the old leader hangs.
    async fn call_remote_leader<A: DeserializeOwned>(
        &self,
        leader: u64,
        method: u32,
        body: Bytes,
    ) -> Result<A, LeaderCallError> {
        let timeout = self.config.request_timeout();
        let mut leadership = self.leadership_changes();
        let other = leadership.wait_for(|now| now.leader.is_some_and(|now| now != leader));
        let answer = tokio::select! {
            biased;
            answer = self.node.call_leader(method, body, timeout) => answer,
            _ = other => return Err(LeaderCallError::NotLeader),
        };

        // A failed call counts as `NotLeader`, so that it is retried. Both methods are idempotent.
        let answer = answer.map_err(|_| LeaderCallError::NotLeader)?;
        match codec::decode(&answer) {
            // Only a client of the unconfirmed leader itself should turn to another member.
            Ok(Err(LeaderCallError::Unconfirmed)) | Err(_) => Err(LeaderCallError::NotLeader),
            Ok(answer) => answer,
        }
    }

    async fn renew_locally(&self, ids: &[i64]) -> Result<Ttls, LeaderCallError> {
        let term = self.confirm_leadership().await?;

        // The following steps can wait for writes, and no lease may expire meanwhile.
        let received = self.runtime.clock.now();
        for &id in ids {
            self.lessor.renew(received, id);
        }
        self.wait_for_committed_revocations().await;
        self.clear_checkpoints(term, ids).await?;

        let began = self.runtime.clock.now();
        let mut ttls = Vec::with_capacity(ids.len());
        for &id in ids {
            ttls.push(self.renew_one(term, id).await?);
        }

        // A lease that is being revoked delays the answer to all. Clients count each TTL from the
        // answer on, so the other leases are renewed again.
        if self.runtime.clock.now().saturating_sub(began) >= PENDING_RETRY_INTERVAL {
            for (&id, ttl) in ids.iter().zip(&mut ttls) {
                if *ttl > 0 {
                    *ttl = self.renew_one(term, id).await?;
                }
            }
        }
        Ok(ttls)
    }

    /// A follower can apply a revocation, and confirm it to the client, before the leader has
    /// applied it. The wait is limited, because a store that stalls must not cost clients their
    /// leases.
    async fn wait_for_committed_revocations(&self) {
        self.node.wait_for_appended(APPLY_WAIT_MAX).await;
    }

    /// Clears the checkpoints of these leases in one command.
    async fn clear_checkpoints(&self, term: u64, ids: &[i64]) -> Result<(), LeaderCallError> {
        let checkpointed = self.lessor.checkpointed(self.runtime.clock.now(), ids);
        expiry::clear_checkpoints(self, term, &checkpointed)
            .await
            .map_err(|_| LeaderCallError::NotLeader)
    }

    async fn renew_one(&self, term: u64, id: i64) -> Result<i64, LeaderCallError> {
        loop {
            if self.lessor.term() != Some(term) {
                return Err(LeaderCallError::NotLeader);
            }
            // The store applies a revocation before the expiry task is notified.
            if !self.reader.has_lease(id) && !self.lease_exists(id).await? {
                return Ok(0);
            }

            match self.lessor.renew(self.runtime.clock.now(), id) {
                Renewal::Renewed(ttl) => {
                    self.metrics.leases_renewed.inc();
                    return Ok(ttl);
                }
                Renewal::MustClearCheckpoint => self.clear_checkpoints(term, &[id]).await?,
                // The expiry task has not been notified of the lease yet.
                Renewal::Unknown => self.add_to_lessor(id),
                Renewal::CheckpointPending | Renewal::Expired => {
                    self.runtime.clock.sleep(PENDING_RETRY_INTERVAL).await;
                }
                Renewal::NotPrimary => return Err(LeaderCallError::NotLeader),
            }
        }
    }

    /// Whether the lease exists after all committed entries are applied. Its grant may not have
    /// been applied here yet.
    async fn lease_exists(&self, id: i64) -> Result<bool, LeaderCallError> {
        self.node
            .ensure_linearizable()
            .await
            .map_err(|_| LeaderCallError::Unconfirmed)?;
        Ok(self.reader.has_lease(id))
    }

    /// Adds a lease to the lessor if only the store has it.
    fn add_to_lessor(&self, id: i64) {
        let find_ttl_secs = || self.reader.lease_ttl_secs(id);
        let now = self.runtime.clock.now();
        self.lessor.add_if_missing(now, id, find_ttl_secs);
    }

    async fn remaining_locally(&self, id: i64) -> Result<Option<i64>, LeaderCallError> {
        // If no quorum confirms this member, the next attempt may find another leader. The error
        // `NOT_PRIMARY_LESSOR` would end the request, because etcd's clients do not repeat it then.
        let try_again = |_| LeaderCallError::NotLeader;
        let term = self.confirm_leadership().await.map_err(try_again)?;
        self.wait_for_committed_revocations().await;
        if !self.reader.has_lease(id) && !self.lease_exists(id).await.map_err(try_again)? {
            return Ok(None);
        }
        // The expiry task may not have been notified of the lease yet.
        self.add_to_lessor(id);
        match self.lessor.remaining_secs(self.runtime.clock.now(), id) {
            Some((lessor_term, secs)) if lessor_term == term => Ok(secs),
            _ => Err(LeaderCallError::LeaderChanged),
        }
    }

    /// Confirms the leadership of this member with a quorum. Returns the term. Fails if the
    /// expiry task has not started in this term yet.
    async fn confirm_leadership(&self) -> Result<u64, LeaderCallError> {
        let term = self
            .node
            .confirm_leader()
            .await
            .map_err(|error| match error {
                catena_raft::LinearizableReadError::NotLeader => LeaderCallError::NotLeader,
                catena_raft::LinearizableReadError::Timeout
                | catena_raft::LinearizableReadError::NoLeader
                | catena_raft::LinearizableReadError::Stopped => LeaderCallError::Unconfirmed,
            })?;

        // The expiry task of a new leader starts after the entries of earlier leaders are applied.
        if self.lessor.term() == Some(term) {
            Ok(term)
        } else {
            Err(LeaderCallError::NotLeader)
        }
    }
}

/// Registers the peer methods. The handlers hold weak references to `server`, since `server` owns
/// the node, which owns the handlers.
pub(crate) fn register_handlers(server: &Arc<Server>, node: &Node) {
    node.register_handler(RENEW, Arc::new(RenewHandler(Arc::downgrade(server))));
    node.register_handler(
        REMAINING,
        Arc::new(RemainingHandler(Arc::downgrade(server))),
    );
}

fn upgrade(server: &Weak<Server>) -> Result<Arc<Server>, NetError> {
    let gone = || NetError::Refused("member is stopping".to_owned());
    server.upgrade().ok_or_else(gone)
}

struct RenewHandler(Weak<Server>);

impl Handler for RenewHandler {
    fn call(&self, _from: u64, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            let server = upgrade(&self.0)?;
            let ids: Vec<i64> = decode(&body)?;
            let renewed = server
                .with_request_timeout(server.renew_locally(&ids))
                .await;
            Ok(codec::encode(
                &renewed.unwrap_or(Err(LeaderCallError::Timeout)),
            ))
        })
    }
}

struct RemainingHandler(Weak<Server>);

impl Handler for RemainingHandler {
    fn call(&self, _from: u64, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            let server = upgrade(&self.0)?;
            let id: i64 = decode(&body)?;
            let remaining = server
                .with_request_timeout(server.remaining_locally(id))
                .await;
            Ok(codec::encode(
                &remaining.unwrap_or(Err(LeaderCallError::Timeout)),
            ))
        })
    }
}

fn decode<T: DeserializeOwned>(body: &Bytes) -> Result<T, NetError> {
    codec::decode(body).map_err(|error| NetError::Refused(error.to_string()))
}
