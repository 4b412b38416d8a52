//! Service `v3lockpb.Lock`, implemented with `catena_client::mutex` on this member's own store,
//! with the rights of the caller.
//!
//! In etcd, these handlers use an internal client, whose errors lose their gRPC code: all have the
//! code `Unknown` with the original text. Clients rely on that.

use std::sync::Arc;

use catena_api::{
    errors,
    etcd::lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse, lock_server::Lock},
};
use catena_client::{Error, Kv, mutex};
use catena_store::Identity;
use tonic::{Request, Response, Status};

use crate::{
    auth::{Caller, Credentials},
    member::EmbeddedKv,
    server::Server,
};

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct LockService(pub(crate) Arc<Server>);

#[tonic::async_trait]
impl Lock for LockService {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let kv = store_of_caller(&self.0, &request);
        let LockRequest { name, lease } = request.into_inner();
        let locked = mutex::lock(&kv, &name, lease);
        let response = until_stopped(&self.0, locked).await?;
        Ok(Response::new(response))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let kv = store_of_caller(&self.0, &request);
        let key = request.into_inner().key;
        let header = mutex::unlock(kv.as_ref(), key)
            .await
            .map_err(to_unknown_status)?;
        Ok(Response::new(UnlockResponse {
            header: Some(header),
        }))
    }
}

/// Access to the store with the rights of the request's caller. A token is verified once, since it
/// may expire or become outdated while the call waits.
pub(super) fn store_of_caller<T>(server: &Arc<Server>, request: &Request<T>) -> Arc<dyn Kv> {
    let caller = Caller::of(request);
    let caller = match server.identify(&caller) {
        Ok(Identity::Anonymous) | Err(_) => caller,
        Ok(Identity::Signed(login)) if login.auth_revision < server.reader.auth().revision() => {
            caller
        }
        Ok(identity) => Caller {
            credentials: Credentials::Verified(identity.for_open_stream()),
            ..caller
        },
    };
    Arc::new(EmbeddedKv::for_caller(server.clone(), caller))
}

/// Converts an error to what etcd's clients expect.
pub(super) fn to_unknown_status(error: Error) -> Status {
    Status::unknown(error.to_string())
}

/// Runs `work`, which may wait indefinitely, until the member stops. If the returned future is
/// dropped, the waiting lock or campaign is withdrawn.
pub(super) async fn until_stopped<T>(
    server: &Server,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Status> {
    tokio::select! {
        done = work => done.map_err(to_unknown_status),
        () = server.stopping.cancelled() => Err(errors::STOPPED.into()),
    }
}
