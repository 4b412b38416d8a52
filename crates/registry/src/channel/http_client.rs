//! [`HttpClient`]: calls a service over HTTP/1.1.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use http::{Request, Response};
use hyper::body::Body;
use tokio::sync::watch;

use super::{ChannelOptions, Client, Error, Preferences, ResponseBody, Totals, timeout::Protocol};
use crate::{Change, ClientSlot, Discovery, Result, ServiceName, balance::InstanceView};

/// A client of a service over HTTP. Clones are cheap and share connections and state.
#[derive(Clone, Debug)]
pub struct HttpClient {
    client: Arc<Client>,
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
        let client = Client::new(Protocol::Http, service, Box::pin(changes), slot, options);
        Self {
            client: Arc::new(client),
        }
    }

    /// For callers with their own rules for retries.
    #[doc(hidden)]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Makes a call. Only the path and the query of the request's URI are used. `Host` is the
    /// address of the instance, unless the request has this header.
    pub async fn send<B>(&self, request: Request<B>) -> Result<Response<ResponseBody>, Error>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.client.send(request.map(tonic::body::Body::new)).await
    }

    /// Balances calls as the latest value of `preferences` says. This also applies to clones.
    #[must_use]
    pub fn with_preferences(self, preferences: watch::Receiver<Preferences>) -> Self {
        self.client.balancer.follow_preferences(preferences);
        self
    }

    /// The instances and their state.
    pub fn instances(&self) -> Vec<InstanceView> {
        self.client.balancer.instances()
    }

    /// The client's counters.
    pub fn totals(&self) -> Totals {
        self.client.balancer.totals()
    }
}
