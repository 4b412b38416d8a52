//! [`Server`]: the gRPC service of xDS.

use std::sync::{Arc, Weak};

use catena_app::{
    Service, UpstreamSettings,
    module::{Context, DocumentResult, Reader},
};
use catena_mesh::{Followed, Rules, service_of};
use catena_middleware::serve::PeerUri;
use envoy_types::pb::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
    aggregated_discovery_service_server::{
        AggregatedDiscoveryService, AggregatedDiscoveryServiceServer,
    },
};
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::{session::Session, targets::Targets};
use crate::mesh::{Proxy, status};

#[derive(Clone)]
pub(in crate::mesh) struct Server(Arc<Inner>);

struct Inner {
    /// Separate from `upstreams`, so that a mistake in one table does not keep the other from changing.
    rules: Followed<Rules>,
    upstreams: Followed<UpstreamSettings>,
    targets: Arc<Targets>,
    proxies: Mutex<Vec<Weak<Mutex<Proxy>>>>,
    closing: CancellationToken,
}

fn read_upstreams(documents: &Reader<'_>) -> DocumentResult<UpstreamSettings> {
    Ok(documents.get::<Option<_>>("upstreams")?.unwrap_or_default())
}

impl Server {
    pub(in crate::mesh) fn start(context: &Context<'_>) -> Self {
        let (app, keys) = (context.app(), context.keyring());
        let upstreams = Followed::start(status::documents(app), keys.clone(), read_upstreams);
        Self(Arc::new(Inner {
            rules: Followed::start(status::documents(app), keys.clone(), Rules::read),
            targets: Targets::new(app.registry(), upstreams.value.clone()),
            upstreams,
            proxies: Mutex::default(),
            closing: app.closing(),
        }))
    }

    pub(in crate::mesh) fn add_to(&self, service: Service) -> Service {
        service.grpc(AggregatedDiscoveryServiceServer::new(self.clone()))
    }

    pub(in crate::mesh) fn status(&self) -> status::Status {
        let proxies = Vec::from_iter(self.0.proxies.lock().iter().filter_map(Weak::upgrade));
        let mut problems = self.0.targets.problems();
        problems.extend(self.0.rules.problems.borrow().clone());
        problems.extend(self.0.upstreams.problems.borrow().clone());
        status::Status {
            proxies: proxies.iter().map(|it| it.lock().clone()).collect(),
            problems,
        }
    }

    fn list(&self, session: &Session) {
        let mut proxies = self.0.proxies.lock();
        if proxies.len() == proxies.capacity() {
            proxies.retain(|it| it.strong_count() > 0);
        }
        proxies.push(Arc::downgrade(&session.shown));
    }
}

#[tonic::async_trait]
impl AggregatedDiscoveryService for Server {
    type StreamAggregatedResourcesStream = BoxStream<'static, Result<DiscoveryResponse, Status>>;
    type DeltaAggregatedResourcesStream =
        BoxStream<'static, Result<DeltaDiscoveryResponse, Status>>;

    async fn stream_aggregated_resources(
        &self,
        request: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Self::StreamAggregatedResourcesStream>, Status> {
        let identity = request.extensions().get::<PeerUri>();
        let service = identity.and_then(|it| service_of(&it.0)).map(str::to_owned);
        let service = service
            .ok_or_else(|| Status::unauthenticated("xDS needs a certificate of the mesh"))?;
        let server = self.clone();
        let responses = stream::once(async move {
            let (targets, rules) = (server.0.targets.clone(), server.0.rules.value.clone());
            let session = Session::open(service, request.into_inner(), targets, rules).await?;
            server.list(&session);
            let next = async |mut session: Box<Session>| {
                Ok(session.next().await?.map(|response| (response, session)))
            };
            Ok::<_, Status>(stream::try_unfold(Box::new(session), next))
        });
        // The proxies then connect to another control plane.
        let closing = self.0.closing.clone().cancelled_owned();
        Ok(Response::new(
            responses.try_flatten().take_until(closing).boxed(),
        ))
    }

    async fn delta_aggregated_resources(
        &self,
        _request: Request<Streaming<DeltaDiscoveryRequest>>,
    ) -> Result<Response<Self::DeltaAggregatedResourcesStream>, Status> {
        Err(Status::unimplemented(
            "use api_type GRPC, and not DELTA_GRPC",
        ))
    }
}
