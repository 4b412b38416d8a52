//! A store for tests, which has one key. It implements only what idempotency keys use.

use catena_client::{
    Error, Kv, Result, Watcher,
    pb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
        KeyValueView, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
        LeaseLeasesResponse, LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
        PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader, ResponseOp,
        TxnRequest, TxnResponse, WatchCreateRequest, compare::TargetUnion, request_op::Request,
        response_op::Response,
    },
};
use parking_lot::Mutex;

/// The store.
#[derive(Debug, Default)]
pub(super) struct FakeStore(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    revision: i64,
    /// The key. Its create revision is 0 while it does not exist.
    kv: KeyValueView,
    /// The number of transactions that will fail.
    interruptions: u32,
}

impl FakeStore {
    /// Lets the next transactions fail.
    pub(super) fn interrupt(&self, transactions: u32) {
        self.0.lock().interruptions = transactions;
    }
}

#[tonic::async_trait]
impl Kv for FakeStore {
    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        let mut state = self.0.lock();
        if state.interruptions > 0 {
            state.interruptions -= 1;
            return Err(Error::Lost("interrupted by the test".to_owned()));
        }

        let created = TargetUnion::CreateRevision(state.kv.create_revision);
        let mut compare = request.compare.iter();
        let succeeded = compare.all(|compare| compare.target_union == Some(created.clone()));

        let mut responses = Vec::new();
        match succeeded {
            true => {
                state.revision += 1;
                for op in request.success {
                    let Some(Request::RequestPut(put)) = op.request else {
                        unreachable!("only final responses are tested");
                    };
                    let revision = state.revision;
                    let kv = &mut state.kv;
                    if kv.create_revision == 0 {
                        kv.create_revision = revision;
                    }
                    (kv.key, kv.value, kv.lease) = (put.key, put.value, put.lease);
                }
            }
            false => responses.push(ResponseOp {
                response: Some(Response::ResponseRange(RangeResponse {
                    kvs: vec![state.kv.encode()],
                    ..RangeResponse::default()
                })),
            }),
        }

        let header = ResponseHeader {
            revision: state.revision,
            ..ResponseHeader::default()
        };
        Ok(TxnResponse {
            header: Some(header),
            succeeded,
            responses,
        })
    }

    async fn lease_grant(&self, _request: LeaseGrantRequest) -> Result<LeaseGrantResponse> {
        Ok(LeaseGrantResponse::default())
    }

    async fn range(&self, _request: RangeRequest) -> Result<RangeResponse> {
        unreachable!("records are read in transactions")
    }

    async fn put(&self, _request: PutRequest) -> Result<PutResponse> {
        unreachable!("records are written in transactions")
    }

    async fn delete_range(&self, _request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        unreachable!("records are deleted in transactions")
    }

    async fn compact(&self, _request: CompactionRequest) -> Result<CompactionResponse> {
        unreachable!("idempotency keys do not compact")
    }

    async fn lease_revoke(&self, _lease: i64) -> Result<LeaseRevokeResponse> {
        unreachable!("the first transaction of a request never fails")
    }

    async fn lease_renew(&self, _lease: i64) -> Result<LeaseKeepAliveResponse> {
        unreachable!("the leases of records are not renewed")
    }

    async fn lease_time_to_live(
        &self,
        _request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        unreachable!("idempotency keys do not query leases")
    }

    async fn leases(&self) -> Result<LeaseLeasesResponse> {
        unreachable!("idempotency keys do not query leases")
    }

    async fn watch(&self, _request: WatchCreateRequest) -> Result<Watcher> {
        unreachable!("idempotency keys are not watched")
    }
}
