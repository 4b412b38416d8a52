//! The clients with which a program calls other services.

use catena_middleware::{Outbound, Transport};
use catena_registry::{
    Discovery, ServiceName, Watcher,
    channel::{Channel, HttpClient},
};
use futures_util::{Stream, StreamExt, future::ready, stream};

use crate::{App, ServiceClient, StartError, UpstreamSettings, balanced_transport};

impl App {
    /// A client of an HTTP service. It finds the instances through the registry, and balances the
    /// load. Does not wait for the store: each call waits on its own, within its deadline.
    pub fn http_client(&self, service: &str) -> Result<ServiceClient, StartError> {
        let service = ServiceName::new(service)?;
        let upstream = self.inner.upstreams.of(&service);
        let instances = self.instances(service.clone());
        let options = self.inner.settings.tls.channel_options();
        let client = HttpClient::new(service, instances, None, options);
        Ok(ServiceClient::protected(upstream.protect(client)))
    }

    /// The transport for a client that tonic has generated, such as
    /// `GreeterClient::new(transport)`. Otherwise like [`http_client`](Self::http_client).
    pub fn grpc_client(&self, service: &str) -> Result<Transport, StartError> {
        Ok(balanced_transport(
            self.channel(service)?,
            &self.inner.outbound,
        ))
    }

    /// The transport for streaming calls. A call is cancelled on both sides after 30 seconds,
    /// unless `tonic::Request::set_timeout` sets another limit.
    pub fn grpc_stream_client(&self, service: &str) -> Result<Transport, StartError> {
        Ok(balanced_transport(
            self.channel(service)?,
            &Outbound::for_streams(),
        ))
    }

    /// The load-balanced channel to a gRPC service, for calls with other default time limits:
    /// `balanced_transport(app.channel("shop")?, &Outbound::new(limit))`. There is one channel for
    /// each service, and `/metrics` includes its metrics.
    pub fn channel(&self, service: &str) -> Result<Channel, StartError> {
        let service = ServiceName::new(service)?;
        let mut channels = self.inner.channels.lock();
        if let Some(known) = channels
            .iter()
            .find(|channel| *channel.service() == service)
        {
            return Ok(known.clone());
        }
        let upstream = self.inner.upstreams.of(&service);
        let instances = self.instances(service.clone());
        let options = self.inner.settings.tls.channel_options();
        let channel = Channel::new(service, instances, None, options).with_extension(upstream);
        channels.push(channel.clone());
        Ok(channel)
    }

    /// Changes how calls to other services are protected, from the next call on. By default, calls
    /// are protected too. State that the change does not concern is kept, such as open circuit
    /// breakers.
    pub fn set_upstreams(&self, settings: &UpstreamSettings) {
        self.inner.upstreams.apply(settings);
    }

    fn instances(
        &self,
        service: ServiceName,
    ) -> impl Stream<Item = catena_registry::Change> + Send + 'static {
        let registry = self.registry();
        stream::once(async move {
            let watcher = registry.watch(&service).await;
            if let Err(error) = &watcher {
                tracing::error!(%error, %service, "cannot follow the instances of a service");
            }
            watcher.ok()
        })
        .filter_map(ready)
        .flat_map(Watcher::into_stream)
    }
}
