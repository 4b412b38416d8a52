//! [`EmptyStore`]: lets the checks of a folder run without a store.

use catena_client::{Kv, Result, Watcher, pb};
use tonic::Status;

/// A store without keys, which refuses everything but reads.
pub struct EmptyStore;

fn refuse<T>() -> Result<T> {
    Err(Status::failed_precondition("this command uses no store").into())
}

#[tonic::async_trait]
impl Kv for EmptyStore {
    async fn range(&self, _: pb::RangeRequest) -> Result<pb::RangeResponse> {
        Ok(pb::RangeResponse::default())
    }

    async fn put(&self, _: pb::PutRequest) -> Result<pb::PutResponse> {
        refuse()
    }

    async fn delete_range(&self, _: pb::DeleteRangeRequest) -> Result<pb::DeleteRangeResponse> {
        refuse()
    }

    async fn txn(&self, _: pb::TxnRequest) -> Result<pb::TxnResponse> {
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

    async fn lease_time_to_live(
        &self,
        _: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse> {
        refuse()
    }

    async fn leases(&self) -> Result<pb::LeaseLeasesResponse> {
        refuse()
    }

    async fn watch(&self, _: pb::WatchCreateRequest) -> Result<Watcher> {
        refuse()
    }
}
