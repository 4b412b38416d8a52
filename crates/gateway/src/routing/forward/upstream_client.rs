//! [`UpstreamClient`]: the client of a service, or of servers outside the registry.

use std::{future::pending, mem, sync::OnceLock, time::Duration};

use axum::body::Body;
use catena_app::{App, ResponseDeadline, ServiceClient, balanced_transport};
use catena_middleware::{
    Outbound, Transport,
    error::{Error, Result, reasons},
    protocol::Protocol,
};
use catena_registry::{
    Change, Discovery, Endpoint, Instance, Registry, Scheme, ServiceName, balance,
    channel::{Channel, ChannelOptions, EndsWithResponse, HttpClient, TlsOptions},
};
use catena_util::task::spawn;
use futures_util::stream;
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::routing::settings::{Address, BaseUrl, EXTERNAL, Servers};

/// Time limit for a connection to a server outside the registry, which can be far away.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The client of a service, or of servers outside the registry. The first request opens the
/// connections.
pub(in crate::routing) struct UpstreamClient {
    app: App,
    address: Address,
    http: OnceLock<ServiceClient>,
    grpc: OnceLock<Transport>,
    /// Follows the instances from the start, so that the first request may come during an outage of the store.
    _discovery: Option<AbortOnDropHandle<()>>,
}

impl UpstreamClient {
    pub(in crate::routing) fn new(app: App, address: Address) -> Self {
        let discovery = match &address {
            Address::Service(name, _) => Some(spawn(follow(app.registry(), name.clone()))),
            Address::Url(_) => None,
        };
        Self {
            _discovery: discovery.map(AbortOnDropHandle::new),
            app,
            address,
            http: OnceLock::new(),
            grpc: OnceLock::new(),
        }
    }

    /// Sends a request with the protocol of the client.
    pub(in crate::routing) async fn send(
        &self,
        request: &mut Request<Body>,
        protocol: Protocol,
        deadline: Option<ResponseDeadline>,
    ) -> Result<Response<Body>> {
        match protocol {
            Protocol::Http => self.http()?.forward_until(request, deadline).await,
            Protocol::Grpc => {
                // While the service does not read, the body cannot show that the client has cancelled.
                request.extensions_mut().insert(EndsWithResponse);
                let request = mem::take(request).map(tonic::body::Body::new);
                let response = self.grpc()?.oneshot(request).await?;
                Ok(response.map(|body| Body::new(body.map_err(stream_error))))
            }
        }
    }

    /// Whether a URL has the address of an instance.
    pub(super) async fn has_instance_at(&self, url: &BaseUrl) -> bool {
        let is_same = |endpoint: &Endpoint| url.has_address_of(endpoint);
        match &self.address {
            Address::Service(name, _) => {
                let found = self.app.registry().instances(name).await;
                let mut instances = found.iter().flat_map(|found| found.instances.iter());
                instances.any(|instance| instance.endpoints.iter().any(is_same))
            }
            Address::Url(servers) => {
                let mut endpoints = servers.urls.iter().flat_map(BaseUrl::endpoints);
                endpoints.any(|endpoint| is_same(&endpoint))
            }
        }
    }

    /// Whether the registry answers, and has no living instance with this URL.
    pub(super) async fn has_lost(&self, url: &str) -> bool {
        let Address::Service(name, _) = &self.address else {
            return false;
        };
        let address = url.split_once("://").map_or(url, |(_, address)| address);
        let found = self.app.registry().instances(name).await;
        found.is_ok_and(|found| {
            // `catena register` keeps a frozen program registered, and marks it as down.
            let alive = found
                .instances
                .iter()
                .filter(|instance| instance.status != catena_registry::Status::Down);
            let mut endpoints = alive.flat_map(|instance| &instance.endpoints);
            !endpoints.any(|endpoint| endpoint.address() == address)
        })
    }

    fn http(&self) -> Result<&ServiceClient> {
        if let Some(client) = self.http.get() {
            return Ok(client);
        }

        let client = match &self.address {
            Address::Service(name, Some(Scheme::Http)) => {
                self.app.assumed_http_client(name.as_str())
            }
            Address::Service(name, _) => self.app.http_client(name.as_str()),
            Address::Url(servers) => {
                let (service, changes) = external_service(servers)?;
                let changes = stream::iter([changes]);
                let client =
                    HttpClient::new(service.clone(), changes, None, external_options(servers));
                Ok(match servers.name {
                    Some(_) => self.app.named_client(&service, client),
                    None => self.app.external_client(&service, client),
                })
            }
        };

        let client = client.map_err(Error::internal)?;
        Ok(self.http.get_or_init(|| client))
    }

    fn grpc(&self) -> Result<Transport> {
        if let Some(transport) = self.grpc.get() {
            return Ok(transport.clone());
        }

        let outbound = Outbound::without_limit();
        let channel = match &self.address {
            Address::Service(name, Some(Scheme::Grpc)) => self
                .app
                .assumed_channel(name.as_str())
                .map_err(Error::internal)?,
            Address::Service(name, _) => {
                let transport = self.app.grpc_transport(name.as_str(), &outbound);
                let transport = transport.map_err(Error::internal)?;
                return Ok(self.grpc.get_or_init(|| transport).clone());
            }
            Address::Url(servers) => {
                let (service, changes) = external_service(servers)?;
                let changes = stream::iter([changes]);
                let channel = Channel::new(service, changes, None, external_options(servers));
                match &servers.name {
                    Some(name) => self.app.named_channel(name, channel),
                    None => channel,
                }
            }
        };

        let transport = balanced_transport(channel, &outbound);
        Ok(self.grpc.get_or_init(|| transport).clone())
    }
}

/// Keeps the registry following a service. If that fails, the requests report it.
async fn follow(registry: Registry, service: ServiceName) {
    let _watcher = registry.watch(&service).await;
    pending().await
}

/// The error for a gRPC response that has broken off. The client gets the code that it would get without
/// the gateway. The message of `status` names the instance, so it is only logged.
fn stream_error(status: Status) -> Error {
    let reason = match status.code() {
        Code::DeadlineExceeded => &reasons::DEADLINE_EXCEEDED,
        _ => &reasons::UPSTREAM_UNAVAILABLE,
    };
    Error::of(reason).with_source(status)
}

/// Servers outside the registry, as the instances of one service.
fn external_service(servers: &Servers) -> Result<(ServiceName, Change)> {
    let service = match &servers.name {
        Some(name) => name.clone(),
        None => ServiceName::new(EXTERNAL).map_err(Error::internal)?,
    };
    let instances = servers.urls.iter().enumerate().map(|(index, url)| {
        let id = match index {
            // A client keeps its server when the list changes.
            _ if servers.name.is_some() => url.to_string(),
            0 => EXTERNAL.to_owned(),
            _ => format!("{EXTERNAL}-{}", index + 1),
        };
        Instance::new(service.clone(), &id, url.endpoints())
    });
    let change = Change::fixed(instances);
    Ok((service, change))
}

/// The options for servers outside the registry. A single server is called even after failures,
/// because there is no other instance.
fn external_options(servers: &Servers) -> ChannelOptions {
    let balance = balance::Options::default();
    ChannelOptions {
        balance: balance::Options {
            ejection: balance.ejection.filter(|_| servers.urls.len() > 1),
            ..balance
        },
        health: None,
        tls: Some(TlsOptions {
            roots: servers.roots.clone(),
            ..TlsOptions::default()
        }),
        connect_timeout: CONNECT_TIMEOUT,
        ..ChannelOptions::default()
    }
}
