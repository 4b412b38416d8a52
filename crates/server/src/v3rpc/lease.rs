//! Service `etcdserverpb.Lease`.

use std::{collections::HashMap, pin::Pin, sync::Arc};

use bytes::Bytes;
use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_store::{
    LeaseView, Operation, ReadMeter, Request as StoreRequest, Response as StoreResponse,
};
use futures_util::{FutureExt, StreamExt, stream};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use super::grpc::{
    interceptor::MeteredRequest,
    request::{self, MessageStream},
    response::{self, ResponseBody},
};
use crate::{auth::Caller, server::Server, write::unexpected_response};

/// The longest allowed TTL, in seconds.
const TTL_SECS_MAX: i64 = 9_000_000_000;

/// Maximum number of renewals of a stream that are handled together.
const RENEWAL_BATCH_MAX: usize = 256;

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct LeaseService(pub(crate) Arc<Server>);

impl LeaseService {
    /// Handles a call of this service.
    pub(super) async fn call(
        &self,
        caller: &Caller,
        method: &str,
        body: MeteredRequest,
    ) -> Result<ResponseBody, Status> {
        match method {
            "LeaseGrant" => ResponseBody::message(
                self.lease_grant(caller, request::read_message(body).await?)
                    .await?,
            ),
            "LeaseRevoke" => ResponseBody::message(
                self.lease_revoke(caller, request::read_message(body).await?)
                    .await?,
            ),
            "LeaseKeepAlive" => Ok(self.lease_keep_alive(caller, body)),
            "LeaseTimeToLive" => ResponseBody::message(
                self.lease_time_to_live(caller, request::read_message(body).await?)
                    .await?,
            ),
            "LeaseLeases" => ResponseBody::message(
                self.lease_leases(caller, request::read_message(body).await?)
                    .await?,
            ),
            method => Err(Status::unimplemented(format!("unknown method {method}"))),
        }
    }

    pub(crate) async fn lease_grant(
        &self,
        caller: &Caller,
        request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, Status> {
        let request = self.0.with_defaults(request);
        match self
            .0
            .write(caller, StoreRequest::LeaseGrant(request))
            .await?
        {
            (StoreResponse::LeaseGrant(mut response), header) => {
                self.0.note_lease_holder(caller, &[response.id]);
                response.header = Some(header);
                Ok(response)
            }
            _ => Err(unexpected_response()),
        }
    }

    pub(crate) async fn lease_revoke(
        &self,
        caller: &Caller,
        request: pb::LeaseRevokeRequest,
    ) -> Result<pb::LeaseRevokeResponse, Status> {
        match self
            .0
            .write(caller, StoreRequest::LeaseRevoke(request))
            .await?
        {
            (StoreResponse::LeaseRevoke(mut response), header) => {
                response.header = Some(header);
                Ok(response)
            }
            _ => Err(unexpected_response()),
        }
    }

    /// Renews leases for as long as the client sends requests.
    fn lease_keep_alive(&self, caller: &Caller, requests: MeteredRequest) -> ResponseBody {
        let keep_alives = KeepAliveStream {
            stopping: Box::pin(self.0.stopping.clone().cancelled_owned()),
            server: self.0.clone(),
            caller: caller.clone(),
            requests: MessageStream::new(requests),
            refusal: None,
            ended: false,
        };
        let responses = stream::unfold(keep_alives, |mut keep_alives| async move {
            let responses = keep_alives.next().await?;
            Some((responses, keep_alives))
        });
        ResponseBody::Messages(responses.boxed())
    }

    pub(crate) async fn lease_time_to_live(
        &self,
        caller: &Caller,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let Self(server) = self;
        server.authorize(caller, Operation::Inspect).await?;

        let remaining = server.lease_remaining_secs(request.id).await?;
        let mut response = pb::LeaseTimeToLiveResponse {
            id: request.id,
            ttl: -1,
            ..Default::default()
        };

        if let Some(remaining) = remaining
            && let Some(granted_ttl) = server.find_granted_ttl(request.id).await?
        {
            response.ttl = remaining;
            response.granted_ttl = granted_ttl;
            if request.keys {
                response.keys = server.read_lease_keys(caller, request.id).await?;
                let operation = Operation::ListLeaseKeys(&response.keys);
                server.authorize(caller, operation).await?;
            }
        }
        response.header = Some(server.header(server.reader.revision()));
        Ok(response)
    }

    pub(crate) async fn lease_leases(
        &self,
        caller: &Caller,
        _request: pb::LeaseLeasesRequest,
    ) -> Result<pb::LeaseLeasesResponse, Status> {
        let Self(server) = self;
        server.authorize(caller, Operation::ListLeases).await?;

        let shared = server.clone();
        let attempt = move |meter: &ReadMeter| {
            let is_within_limit = meter.visit_keys(shared.reader.lease_count());
            is_within_limit.then(|| shared.leases_by_deadline())
        };
        let places = &server.client_of(caller).places;
        let leases = server.reads.run(places, Box::new(attempt)).await?;

        let header = Some(server.header(server.reader.revision()));
        Ok(pb::LeaseLeasesResponse { header, leases })
    }
}

impl Server {
    /// Generates an id if the client gave none, and raises a TTL that is shorter than an election
    /// may take.
    fn with_defaults(&self, mut request: pb::LeaseGrantRequest) -> pb::LeaseGrantRequest {
        // The store rejects a TTL above the maximum, so it is passed on unchanged.
        if request.ttl <= TTL_SECS_MAX {
            request.ttl = request.ttl.max(self.config.min_lease_ttl_secs());
        }
        while request.id == 0 {
            request.id = (self.runtime.random.next_u64() >> 1) as i64;
        }
        request
    }

    /// Looks up a lease that the leader knows. This member may have to catch up first.
    async fn find_granted_ttl(&self, id: i64) -> Result<Option<i64>, Status> {
        if !self.reader.has_lease(id) {
            self.ensure_linearizable().await?;
        }
        Ok(self.reader.lease_ttl_secs(id))
    }

    async fn read_lease_keys(&self, caller: &Caller, id: i64) -> Result<Vec<Bytes>, Status> {
        let keys = self.reader.lease_keys(id);
        let attempt = move |meter: &ReadMeter| {
            let is_within_limit = meter.visit_keys(keys.iter().len());
            is_within_limit.then(|| keys.iter().map(Bytes::copy_from_slice).collect())
        };
        self.reads
            .run(&self.client_of(caller).places, Box::new(attempt))
            .await
    }

    fn leases_by_deadline(&self) -> Vec<pb::LeaseStatus> {
        let mut leases = self.reader.leases();
        // The lessor only determines the order: it learns of grants and revocations after their
        // clients were answered. A lease that it does not know yet was just granted.
        if let Some(ids) = self.lessor.by_deadline() {
            let order: HashMap<i64, usize> = ids.into_iter().zip(0..).collect();
            leases.sort_by_cached_key(|lease| order.get(&lease.id).copied().unwrap_or(usize::MAX));
        }
        let to_status = |lease: LeaseView| pb::LeaseStatus { id: lease.id };
        leases.into_iter().map(to_status).collect()
    }
}

/// A stream of renewals. It has no task of its own: the connection polls it when it can send.
struct KeepAliveStream {
    server: Arc<Server>,
    caller: Caller,
    requests: MessageStream<pb::LeaseKeepAliveRequest>,
    /// Ends the stream after the responses to the renewals before the refused one.
    refusal: Option<Status>,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
    ended: bool,
}

impl KeepAliveStream {
    /// The next encoded responses; `None` after the end. An error ends the stream.
    async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        if self.ended {
            return None;
        }
        if let Some(refusal) = self.refusal.take() {
            self.ended = true;
            return Some(Err(refusal));
        }

        let responses = {
            let renewed = renew_received(
                &self.server,
                &self.caller,
                &mut self.requests,
                &mut self.refusal,
            );
            tokio::select! {
                biased;
                renewed = renewed => renewed,
                () = &mut self.stopping => Err(errors::STOPPED.into()),
            }
        };

        self.ended = responses.is_err();
        responses.transpose()
    }
}

/// Handles all renewals that have been received, waiting for at least one. `None` if the client has
/// closed its side of the stream.
async fn renew_received(
    server: &Server,
    caller: &Caller,
    requests: &mut MessageStream<pb::LeaseKeepAliveRequest>,
    refusal: &mut Option<Status>,
) -> Result<Option<Bytes>, Status> {
    let mut ids = Vec::new();
    let mut request = requests.next().await;
    while let Some(next) = request {
        let id = next?.id;
        match server.authorize(caller, Operation::RenewLease(id)).await {
            Ok(_) => ids.push(id),
            Err(refused) if ids.is_empty() => return Err(refused),
            Err(refused) => {
                *refusal = Some(refused);
                break;
            }
        }

        if ids.len() == RENEWAL_BATCH_MAX {
            break;
        }
        request = requests.next().now_or_never().flatten();
    }

    if ids.is_empty() {
        return Ok(None);
    }

    // Read the revision before renewing. If a lease is revoked in between, the revocation then has
    // a later revision than this header.
    let header = server.header(server.reader.revision());
    let ttls = server.renew_leases(&ids).await?;
    server.note_lease_holder(caller, &ids);
    let to_response = |(&id, ttl)| pb::LeaseKeepAliveResponse {
        header: Some(header),
        id,
        ttl,
    };
    let responses: Vec<_> = ids.iter().zip(ttls).map(to_response).collect();
    response::encode_messages(&responses).map(Some)
}
