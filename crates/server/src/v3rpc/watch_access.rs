//! Authorises the watches of a stream: when one is created, and again whenever permissions change.

use std::sync::Arc;

use catena_api::etcd::etcdserverpb::{self as pb, watch_request::RequestUnion};
use catena_store::{AuthVersion, Identity, Operation, WatchStream};
use futures_util::{StreamExt, stream::BoxStream};
use tonic::{Code, Status};

use crate::{
    auth::{Caller, Credentials},
    error::to_status,
    server::Server,
};

/// A request of a watch stream, with the identity that may create its watch or the refusal. Other
/// requests need no permission.
pub(super) type CheckedRequest = (pb::WatchRequest, Option<Result<Identity, Status>>);

/// Authorises each request before the next one is read.
pub(super) fn check_requests(
    server: Arc<Server>,
    caller: Caller,
    requests: BoxStream<'static, Result<pb::WatchRequest, Status>>,
) -> BoxStream<'static, Result<CheckedRequest, Status>> {
    // Boxed, so that an idle stream does not hold the memory of the future.
    let check = move |request| Box::pin(check_request(server.clone(), caller.clone(), request));
    requests.then(check).boxed()
}

async fn check_request(
    server: Arc<Server>,
    caller: Caller,
    request: Result<pb::WatchRequest, Status>,
) -> Result<CheckedRequest, Status> {
    let request = request?;
    let Some(RequestUnion::CreateRequest(create)) = &request.request_union else {
        return Ok((request, None));
    };

    let is_token_ignored =
        matches!(caller.credentials, Credentials::Token(_)) && !server.reader.is_auth_enabled();
    if is_token_ignored && server.leader().is_some() {
        // This member may be behind. It would then end the watch as soon as it has applied that
        // authentication is enabled, which is before it knows the token.
        let _caught_up = server.ensure_linearizable().await;
    }

    match server.authorize(&caller, Operation::Watch(create)).await {
        // The member cannot decide. The client repeats its watches on another member.
        Err(status) if status.code() == Code::Unavailable => Err(status),
        Err(status) if server.old_tokens.asks_for_new_stream(&caller, &status) => {
            Err(Status::unavailable(status.message()))
        }
        checked => Ok((request, Some(checked))),
    }
}

/// The `cancel_reason` for a refusal, in the form of Go's gRPC errors, as in etcd.
pub(super) fn cancel_reason(refusal: &Status) -> String {
    let (code, text) = (refusal.code(), refusal.message());
    format!("rpc error: code = {code:?} desc = {text}")
}

/// The client of a watch stream.
pub(super) struct WatchOwner {
    caller: Caller,
    /// The identity that created the last watch. It is kept, so that open watches outlive the
    /// expiry of their token, as in etcd.
    identity: Identity,
}

impl WatchOwner {
    pub(super) fn new(caller: Caller) -> Self {
        let identity = Identity::Anonymous;
        Self { caller, identity }
    }

    pub(super) fn set_identity(&mut self, identity: Identity) {
        self.identity = identity.for_open_stream();
    }

    /// Cancels the watches that the client may no longer read. Returns the responses, ordered by
    /// the id of the watch, and the version of the permissions that all other watches satisfy.
    pub(super) fn cancel_forbidden(
        &mut self,
        server: &Server,
        watches: &mut WatchStream,
    ) -> (Vec<pb::WatchResponse>, AuthVersion) {
        let version = server.reader.auth_version();
        if self.identity == Identity::Anonymous {
            // The credentials did not matter when the watches were created.
            self.set_identity(server.identify(&self.caller).unwrap_or_default());
        }
        let forbidden = watches.forbidden(&self.identity).into_iter();
        let responses = forbidden.filter_map(|(watch_id, refusal)| {
            Some(pb::WatchResponse {
                cancel_reason: cancel_reason(&to_status(refusal)),
                ..watches.cancel(watch_id)?
            })
        });
        (responses.collect(), version)
    }
}
