//! [`HttpClient`]: calls a service over HTTP/1.1.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::Stream;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Body;
use tokio::{sync::watch, task::JoinSet};

use super::{
    ChannelOptions, Error, Http1Pool, Preferences, ResponseBody, Totals, call,
    shared_balancer::{self, SharedBalancer},
    timeout::Protocol,
};
use crate::{
    Change, ClientSlot, Discovery, Result, Scheme, ServiceName,
    balance::InstanceView,
    health::{self, HttpProbe},
};

/// How often [`follow_service`](shared_balancer::follow_service) calls its `sweep`, which does
/// nothing here: the connection pool removes idle connections by itself.
const SWEEP: Duration = Duration::from_secs(3600);

/// A client of a service over HTTP. Clones are cheap and share connections and state.
#[derive(Clone, Debug)]
pub struct HttpClient {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    balancer: Arc<SharedBalancer>,
    connections: Http1Pool,
    options: ChannelOptions,
    _tasks: JoinSet<()>,
}

impl HttpClient {
    /// Creates a client of a service. With a slot it uses a subset of the instances. Connections
    /// are made by the first calls.
    pub async fn connect(
        discovery: &dyn Discovery,
        service: &ServiceName,
        slot: Option<ClientSlot>,
        options: ChannelOptions,
    ) -> Result<Self> {
        let changes = discovery.watch(service).await?.into_stream();
        Ok(Self::new(service.clone(), changes, slot, options))
    }

    /// Creates a client of the service whose instances `changes` reports. Must be called within a
    /// tokio runtime.
    pub fn new(
        service: ServiceName,
        changes: impl Stream<Item = Change> + Send + 'static,
        slot: Option<ClientSlot>,
        options: ChannelOptions,
    ) -> Self {
        let schemes = options.schemes(Scheme::Http);
        let balancer = SharedBalancer::new(service, schemes, options.balance.clone());
        let balancer = Arc::new(balancer);
        let connections = Http1Pool::new(&options);
        let mut tasks = JoinSet::new();
        tasks.spawn(shared_balancer::follow_service(
            Arc::clone(&balancer),
            changes,
            slot,
            SWEEP,
            |_views| {},
        ));
        if let Some(health) = options.health.clone() {
            let probe = HttpProbe::new(connections.clone(), &health);
            tasks.spawn(health::run(Arc::clone(&balancer), probe, health));
        }
        Self {
            shared: Arc::new(Shared {
                balancer,
                connections,
                options,
                _tasks: tasks,
            }),
        }
    }

    /// Makes a call. Only the path and the query of the request's URI are used.
    pub async fn send<B>(&self, request: Request<B>) -> Result<Response<ResponseBody>, Error>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let request = request.map(|body| body.map_err(Into::into).boxed_unsync());
        let Shared {
            balancer,
            connections,
            options,
            ..
        } = &*self.shared;
        let response = call::call(balancer, connections, Protocol::Http, request, options).await?;
        Ok(ResponseBody::from_response(response, Protocol::Http))
    }

    /// Balances calls as the latest value of `preferences` says. This also applies to clones.
    #[must_use]
    pub fn with_preferences(self, preferences: watch::Receiver<Preferences>) -> Self {
        self.shared.balancer.follow_preferences(preferences);
        self
    }

    /// The instances and their state.
    pub fn instances(&self) -> Vec<InstanceView> {
        self.shared.balancer.instances()
    }

    /// The client's counters.
    pub fn totals(&self) -> Totals {
        self.shared.balancer.totals()
    }
}
