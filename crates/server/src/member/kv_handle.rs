//! [`KvHandle`]: in-process access to a member that ends with the member.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_client::{Error, Kv, Result, Retry, Watcher};
use tonic::Status;

/// A handle of a member's store. It does not keep the store open: once the member has stopped, its
/// data directory can be opened again, and requests fail with "server stopped".
pub(crate) struct KvHandle(Weak<dyn Kv>);

impl KvHandle {
    pub(crate) fn new(kv: &Arc<dyn Kv>) -> Self {
        Self(Arc::downgrade(kv))
    }

    fn kv(&self) -> Result<Arc<dyn Kv>> {
        let stopped = || Error::from(Status::from(errors::STOPPED));
        self.0.upgrade().ok_or_else(stopped)
    }
}

#[async_trait]
impl Kv for KvHandle {
    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.kv()?.range(request).await
    }

    async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse> {
        self.kv()?.put(request).await
    }

    async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse> {
        self.kv()?.delete_range(request).await
    }

    async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse> {
        self.kv()?.txn(request).await
    }

    async fn compact(&self, request: pb::CompactionRequest) -> Result<pb::CompactionResponse> {
        self.kv()?.compact(request).await
    }

    async fn lease_grant(&self, request: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse> {
        self.kv()?.lease_grant(request).await
    }

    async fn lease_revoke(&self, lease: i64) -> Result<pb::LeaseRevokeResponse> {
        self.kv()?.lease_revoke(lease).await
    }

    async fn lease_renew(&self, lease: i64) -> Result<pb::LeaseKeepAliveResponse> {
        self.kv()?.lease_renew(lease).await
    }

    async fn lease_time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse> {
        self.kv()?.lease_time_to_live(request).await
    }

    async fn leases(&self) -> Result<pb::LeaseLeasesResponse> {
        self.kv()?.leases().await
    }

    async fn watch(&self, request: pb::WatchCreateRequest) -> Result<Watcher> {
        self.kv()?.watch(request).await
    }

    async fn call_extension(&self, path: &'static str, retry: Retry, body: Bytes) -> Result<Bytes> {
        self.kv()?.call_extension(path, retry, body).await
    }
}
