//! Service `etcdserverpb.Lease`.

use std::{pin::Pin, sync::Arc};

use bytes::Bytes;
use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_store::{Identity, Operation, Request as StoreRequest, Response as StoreResponse};
use futures_util::{FutureExt, StreamExt, stream};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use super::grpc::{
    interceptor::MeteredRequest,
    request::{self, MessageStream},
    response::{self, ResponseBody},
};
use crate::{
    auth::Caller,
    read::{self, TimeToLive},
    server::Server,
    write::unexpected_response,
};

/// The longest allowed TTL, in seconds.
pub(crate) const TTL_SECS_MAX: i64 = 9_000_000_000;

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
            "LeaseTimeToLive" => {
                let request = request::read_message(body).await?;
                let (identity, found) = self.find_time_to_live(caller, request).await?;
                read::read_body(&self.0, caller, &identity, &found).await
            }
            "LeaseLeases" => {
                let request: pb::LeaseLeasesRequest = request::read_message(body).await?;
                let identity = self.0.authorize(caller, Operation::ListLeases).await?;
                read::read_body(&self.0, caller, &identity, &request).await
            }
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
        let (identity, found) = self.find_time_to_live(caller, request).await?;
        read::read_message(&self.0, caller, &identity, found).await
    }

    async fn find_time_to_live(
        &self,
        caller: &Caller,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<(Identity, TimeToLive), Status> {
        let Self(server) = self;
        let identity = server.authorize(caller, Operation::Inspect).await?;

        let mut found = TimeToLive::default();
        found.response.id = request.id;
        found.response.ttl = -1;
        if let Some(remaining) = server.lease_remaining_secs(request.id).await?
            && let Some(granted_ttl) = server.find_granted_ttl(request.id).await?
        {
            found.response.ttl = remaining;
            found.response.granted_ttl = granted_ttl;
            if request.keys {
                found.keys = server.reader.lease_keys(request.id);
                server.authorize_lease_keys(caller, &found.keys).await?;
            }
        }
        Ok((identity, found))
    }

    pub(crate) async fn lease_leases(
        &self,
        caller: &Caller,
        request: pb::LeaseLeasesRequest,
    ) -> Result<pb::LeaseLeasesResponse, Status> {
        let identity = self.0.authorize(caller, Operation::ListLeases).await?;
        read::read_message(&self.0, caller, &identity, request).await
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
