//! Dispatches calls to the services.

use std::{convert::Infallible, sync::Arc};

use bytes::Bytes;
use catena_api::etcd::{
    electionpb::election_server::ElectionServer,
    etcdserverpb::{
        auth_server::AuthServer, cluster_server::ClusterServer,
        maintenance_server::MaintenanceServer,
    },
    health::health_server::HealthServer,
    lockpb::lock_server::LockServer,
};
use catena_runtime::BoxFuture;
use futures_util::FutureExt;
use http::{HeaderMap, Request, Response};
use tonic::{Status, body::Body};

use super::{
    auth::AuthService,
    cluster::ClusterService,
    election::ElectionService,
    grpc::{
        compression,
        interceptor::{self, Call, MeteredRequest, MeteredResponse, WritePermit},
        request::read_message,
        response::{ResponseBody, respond},
        rpc_table::{self, Access, RPCS, Rpc, Service},
    },
    health::HealthService,
    kv::KvService,
    lease::LeaseService,
    lock::LockService,
    maintenance::MaintenanceService,
    watch::WatchBody,
};
use crate::{
    auth::Caller,
    clients::{Client, ClientConnection},
    connection::Incoming,
    server::Server,
};

/// All gRPC services of a member.
#[derive(Clone)]
pub(crate) struct Services {
    server: Arc<Server>,
    kv: KvService,
    lease: LeaseService,
    cluster: ClusterServer<ClusterService>,
    maintenance: MaintenanceServer<MaintenanceService>,
    auth: AuthServer<AuthService>,
    lock: LockServer<LockService>,
    election: ElectionServer<ElectionService>,
    health: HealthServer<HealthService>,
}

/// Disables tonic's limit for the size of a message. [`interceptor`] checks it, with etcd's error
/// text.
macro_rules! unlimited {
    ($server:ident, $service:expr) => {
        $server::new($service).max_decoding_message_size(usize::MAX)
    };
}

impl Services {
    /// Creates the services of `server`.
    pub(crate) fn new(server: &Arc<Server>) -> Self {
        let shared = || server.clone();
        Self {
            kv: KvService(shared()),
            lease: LeaseService(shared()),
            cluster: unlimited!(ClusterServer, ClusterService(shared())),
            maintenance: unlimited!(MaintenanceServer, MaintenanceService(shared())),
            auth: unlimited!(AuthServer, AuthService(shared())),
            lock: unlimited!(LockServer, LockService(shared())),
            election: unlimited!(ElectionServer, ElectionService(shared())),
            health: unlimited!(HealthServer, HealthService(shared())),
            server: shared(),
        }
    }

    /// Handles a call. The future is moved before it is polled, so rarely needed parts are boxed to
    /// keep it small.
    #[allow(
        clippy::manual_async_fn,
        reason = "the future of an async fn stores its arguments twice"
    )]
    pub(crate) fn call(
        &self,
        request: Request<Incoming>,
        connection: &ClientConnection,
    ) -> impl Future<Output = Response<MeteredResponse>> {
        async move {
            let Some(index) = rpc_table::find_index(request.uri().path()) else {
                return unknown_method(request.uri().path());
            };

            let rpc = &RPCS[index];
            let mut caller = Caller::new(request.headers(), request.extensions());
            let client = match connection.client(&self.server, &caller) {
                Ok(client) => client,
                Err(_) => Box::pin(self.client_of_unknown_token(rpc, &caller, connection)).await,
            };
            caller.client = Some(client.clone());

            let mut call = Call::start(self.server.clone(), client, index, request.headers());
            if call.lacks_leader() {
                Box::pin(self.server.wait_for_election()).await;
            }

            let response = match self.admit(&call, &caller, request.headers()).await {
                Ok(write_permit) => match rpc.service {
                    Service::Kv => {
                        let body = call.meter_request(request.into_body());
                        let keys = &mut call.keys;
                        respond(
                            self.kv
                                .call(&caller, rpc.method, body, write_permit, keys)
                                .await,
                        )
                    }
                    Service::Lease => {
                        let body = call.meter_request(request.into_body());
                        respond(Box::pin(self.lease.call(&caller, rpc.method, body)).await)
                    }
                    Service::Watch => {
                        let body = call.meter_request(request.into_body());
                        let watch = WatchBody::new(&self.server, caller, body);
                        respond(Ok(ResponseBody::Watch(Box::new(watch))))
                    }
                    Service::Cluster => call_tonic(&self.cluster, &call, request).await,
                    Service::Maintenance => call_tonic(&self.maintenance, &call, request).await,
                    Service::Auth => call_tonic(&self.auth, &call, request).await,
                    Service::Lock => call_tonic(&self.lock, &call, request).await,
                    Service::Election => call_tonic(&self.election, &call, request).await,
                    Service::Health => call_tonic(&self.health, &call, request).await,
                    Service::Audit => {
                        respond(Box::pin(self.call_audit(&call, &caller, request)).await)
                    }
                },
                Err(status) if self.server.audits_as_refusal(&status) => {
                    let body = call.meter_request(request.into_body());
                    Box::pin(self.server.audit_refused_call(&caller, rpc, body, &status)).await;
                    status.into_http().map(ResponseBody::Tonic)
                }
                Err(status) => {
                    call.client.count_requests(1, 0);
                    interceptor::drain(request);
                    status.into_http().map(ResponseBody::Tonic)
                }
            };
            call.meter_response(response)
        }
    }

    /// The token may be so new that this member has not applied it. So the member catches up first,
    /// if the call needs the token.
    async fn client_of_unknown_token(
        &self,
        rpc: &Rpc,
        caller: &Caller,
        connection: &ClientConnection,
    ) -> Arc<Client> {
        let server = &self.server;
        if !matches!(rpc.access, Access::Open) && server.leader().is_some() {
            let _caught_up = server.ensure_linearizable().await;
        }
        let client = connection.client(server, caller);
        client.unwrap_or_else(|_| connection.client_with_user(server, None))
    }

    async fn call_audit(
        &self,
        call: &Call,
        caller: &Caller,
        request: Request<Incoming>,
    ) -> Result<ResponseBody, Status> {
        let (head, body) = request.into_parts();
        let json: Bytes = read_message(call.meter_request(body)).await?;
        let answer = self.server.call_audit(caller, head.uri.path(), &json);
        ResponseBody::message(answer.await?)
    }

    /// Checks a call, and waits for a write permit if it needs one.
    async fn admit(
        &self,
        call: &Call,
        caller: &Caller,
        headers: &HeaderMap,
    ) -> Result<Option<WritePermit<'_>>, Status> {
        call.check(headers)?;
        if let Access::Needs(operation) = call.rpc().access {
            Box::pin(self.server.authorize(caller, operation)).await?;
        }
        interceptor::acquire_write_permit(&self.server, call.rpc()).await
    }
}

/// Calls a service that tonic serves.
fn call_tonic<S>(
    service: &S,
    call: &Call,
    mut request: Request<Incoming>,
) -> BoxFuture<'static, Response<ResponseBody>>
where
    S: tower::Service<Request<MeteredRequest>, Response = Response<Body>, Error = Infallible>
        + Clone,
    S::Future: Send + 'static,
{
    if call.is_compressed() {
        compression::remove_encoding(request.headers_mut());
    }
    request.extensions_mut().insert(call.client.clone());
    let request = request.map(|body| call.meter_request(body));
    let answered = service.clone().call(request);
    Box::pin(answered.map(|response| {
        let Ok(response) = response;
        response.map(ResponseBody::Tonic)
    }))
}

/// The response of grpc-go to an unknown service or method.
fn unknown_method(path: &str) -> Response<MeteredResponse> {
    let (service, method) = path
        .trim_start_matches('/')
        .split_once('/')
        .unwrap_or((path, ""));
    let known = RPCS.iter().any(|rpc| rpc.service.name() == service);
    let text = if known {
        format!("unknown method {method} for service {service}")
    } else {
        format!("unknown service {service}")
    };
    MeteredResponse::rejection(Status::unimplemented(text))
}
