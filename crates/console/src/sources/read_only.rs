//! [`ReadOnly`]: the store as pages and previews see it.

use std::sync::Arc;

use catena_client::{Kv, Result, Watcher, pb};
use tonic::Status;

/// Reads are serializable, so they need no quorum. A transaction succeeds without any effect, so a
/// publication runs all its checks and stores nothing. Other writes fail.
pub(super) struct ReadOnly(pub(super) Arc<dyn Kv>);

fn refuse<T>() -> Result<T> {
    Err(Status::permission_denied("a preview cannot write").into())
}

#[tonic::async_trait]
impl Kv for ReadOnly {
    async fn range(&self, mut request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        request.serializable = true;
        self.0.range(request).await
    }

    async fn watch(&self, request: pb::WatchCreateRequest) -> Result<Watcher> {
        self.0.watch(request).await
    }

    async fn lease_time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse> {
        self.0.lease_time_to_live(request).await
    }

    async fn leases(&self) -> Result<pb::LeaseLeasesResponse> {
        self.0.leases().await
    }

    async fn txn(&self, _: pb::TxnRequest) -> Result<pb::TxnResponse> {
        Ok(pb::TxnResponse {
            succeeded: true,
            ..pb::TxnResponse::default()
        })
    }

    async fn put(&self, _: pb::PutRequest) -> Result<pb::PutResponse> {
        refuse()
    }

    async fn delete_range(&self, _: pb::DeleteRangeRequest) -> Result<pb::DeleteRangeResponse> {
        refuse()
    }

    async fn compact(&self, _: pb::CompactionRequest) -> Result<pb::CompactionResponse> {
        refuse()
    }

    async fn lease_grant(&self, _: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse> {
        refuse()
    }

    async fn lease_revoke(&self, _: i64) -> Result<pb::LeaseRevokeResponse> {
        refuse()
    }

    async fn lease_renew(&self, _: i64) -> Result<pb::LeaseKeepAliveResponse> {
        refuse()
    }
}
