//! [`Kv`]: the interface of the store.

use async_trait::async_trait;
use bytes::Bytes;

use crate::{
    Result, Retry, Watcher,
    pb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
        LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
        LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest,
        PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest,
    },
};

/// A key-value store with the semantics of etcd, either remote or in the same process.
///
/// - **Consistency**: requests that overlap in time take effect in any order. A read sees every
///   write that completed before the read started, by any client, unless the read asks for
///   `serializable`.
/// - **Durability**: a completed write is on the disks of a majority of members.
/// - **Errors**: [`Error::is_unknown_outcome`](crate::Error::is_unknown_outcome) tells whether a
///   failed write may have been executed. No implementation retries such a write. Reads and
///   [`lease_renew`](Kv::lease_renew) may be retried.
/// - **Timeouts**: every implementation limits the duration of a request. Dropping the future
///   cancels the request; a cancelled write may have been executed.
#[async_trait]
pub trait Kv: Send + Sync + 'static {
    /// Reads a key or a range of keys.
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse>;

    /// Writes a key.
    async fn put(&self, request: PutRequest) -> Result<PutResponse>;

    /// Deletes a key or a range of keys.
    async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse>;

    /// Evaluates the conditions, then executes one of the two lists of operations. All of this is
    /// atomic and happens at a single revision.
    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse>;

    /// Deletes the history before the given revision. Values that are still current at that
    /// revision remain.
    async fn compact(&self, request: CompactionRequest) -> Result<CompactionResponse>;

    /// Grants a lease. If the id is 0, the store chooses one. The store may grant a longer TTL than
    /// requested; see the response.
    async fn lease_grant(&self, request: LeaseGrantRequest) -> Result<LeaseGrantResponse>;

    /// Revokes a lease and deletes the keys attached to it.
    async fn lease_revoke(&self, lease: i64) -> Result<LeaseRevokeResponse>;

    /// Renews a lease once. If the lease does not exist, the response has TTL 0.
    /// [`KeepAlive`](crate::KeepAlive) renews repeatedly.
    async fn lease_renew(&self, lease: i64) -> Result<LeaseKeepAliveResponse>;

    /// Returns the remaining time and the keys of a lease. If the lease does not exist, the
    /// response has TTL -1.
    async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse>;

    /// Lists all leases.
    async fn leases(&self) -> Result<LeaseLeasesResponse>;

    /// Watches a key or a range of keys, and returns when the watch has been created. It delivers
    /// all events from the start revision on without gaps or duplicates, even if the connection is
    /// lost in between. Without a start revision it begins after the revision of
    /// [`Watcher::created`].
    ///
    /// `watch_id` is ignored. `fragment` limits the size of messages on the wire; fragments are
    /// joined before delivery.
    async fn watch(&self, request: WatchCreateRequest) -> Result<Watcher>;

    /// Calls a gRPC method that only Catena's members have. Both messages have one field of bytes.
    #[doc(hidden)]
    async fn call_extension(&self, path: &'static str, _: Retry, _: Bytes) -> Result<Bytes> {
        Err(tonic::Status::unimplemented(format!("unknown method {path}")).into())
    }
}
