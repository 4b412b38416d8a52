//! [`Route`]: responds to the requests of a route.

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use catena_app::{ForwardedResponse, ResponseDeadline};
use catena_middleware::{
    admit::target::decode,
    chain::RouteRules,
    deadline::MARGIN,
    error::{Error, Result, reasons},
    observe::StreamedBody,
    protocol::Protocol,
};
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version, header, uri::PathAndQuery};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    UpstreamClient,
    body::{BodyFailure, ForwardedBody},
    destinations::Destinations,
    headers,
    mirror::Mirror,
    websocket::{self, Handshake},
};
use crate::{
    routing::settings::{Address, BaseUrl, RouteSettings, Target},
    transcode::{GrpcMethod, Transcoder},
};

/// The time within which a response must begin, if the route has no time limit. As in nginx, this
/// is long enough for most long polls. Unlike in nginx, it includes the time in which the client
/// sends its request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// A route, with the clients of its services.
pub(in crate::routing) struct Route {
    settings: Arc<RouteSettings>,
    /// The path, as it is shown in logs and metrics.
    label: Arc<str>,
    destinations: Destinations,
    mirror: Option<Mirror>,
    transcoder: Transcoder,
    closing: CancellationToken,
}

impl Route {
    /// `upstream` returns the client for an address. Routes share the clients.
    pub(in crate::routing) fn new(
        settings: Arc<RouteSettings>,
        mut upstream: impl FnMut(Address) -> Arc<UpstreamClient>,
        transcoder: Transcoder,
        closing: CancellationToken,
    ) -> Self {
        let destinations = match &settings.target {
            Target::Services(services) => Destinations::services(services, &mut upstream),
            Target::Url(url) => Destinations::one(upstream(Address::Url(url.clone()))),
            Target::Grpc(_) | Target::Annotated(_) => Destinations::default(),
        };
        let mirror = settings.mirror.clone();
        let mirror = mirror.map(|name| upstream(Address::Service(name)));
        Self {
            label: settings.path.as_str().into(),
            destinations,
            mirror: mirror.map(|upstream| Mirror::new(upstream, closing.clone())),
            settings,
            transcoder,
            closing,
        }
    }

    pub(in crate::routing) fn label(&self) -> Arc<str> {
        self.label.clone()
    }

    /// The rules for the middleware.
    pub(in crate::routing) fn rules(&self) -> RouteRules {
        RouteRules {
            timeout: self.settings.timeout,
            body_bytes_max: self.settings.body_bytes_max,
            is_for_host: self.settings.conditions.host.is_some(),
            is_forwarded: matches!(self.settings.target, Target::Services(_) | Target::Url(_)),
        }
    }

    /// Responds to a request. The middleware enforces the time limit of the route.
    pub(in crate::routing) async fn respond(
        &self,
        mut request: Request<Body>,
    ) -> Result<Response<Body>> {
        match &self.settings.target {
            Target::Grpc(method) => self.transcode(method, request).await,
            Target::Annotated(service) => {
                let transcoder = &self.transcoder;
                transcoder.call_annotated(service.as_str(), request).await
            }
            Target::Services(_) | Target::Url(_) => match Protocol::of(&request) {
                // A gRPC stream can take any time until its first message.
                Protocol::Grpc => self.forward(request).await,
                Protocol::Http => {
                    let limit = self.settings.timeout.unwrap_or(RESPONSE_TIMEOUT);
                    if self.settings.timeout.is_none() {
                        // This deadline expires shortly before the `timeout` below, which would
                        // cancel the call. So, if the call can be retried, the circuit breaker sees
                        // a timeout instead of a cancellation, and a read can get a cached response.
                        let deadline = Instant::now() + RESPONSE_TIMEOUT - MARGIN;
                        request.extensions_mut().insert(ResponseDeadline(deadline));
                    }
                    let response = timeout(limit, self.forward(request)).await;
                    response.unwrap_or_else(|_late| Err(Error::of(&reasons::DEADLINE_EXCEEDED)))
                }
            },
        }
    }

    /// Calls a gRPC method with JSON.
    async fn transcode(
        &self,
        method: &GrpcMethod,
        request: Request<Body>,
    ) -> Result<Response<Body>> {
        let parameters = self.settings.path.parameters(request.uri().path());
        let parameters: Vec<_> = parameters
            .into_iter()
            .filter(|(name, _)| !name.is_empty())
            .map(|(name, value)| (name.to_owned(), decode(value).unwrap_or_default()))
            .collect();
        self.transcoder.call(method, &parameters, request).await
    }

    /// Passes a request on to one of the services.
    async fn forward(&self, mut request: Request<Body>) -> Result<Response<Body>> {
        self.rewrite(&mut request)?;
        let handshake = Handshake::begin(&mut request);
        headers::for_service(&mut request, handshake.is_some());
        let mirror = self.mirror.as_ref().filter(|_| handshake.is_none());
        let copy = mirror.and_then(|mirror| mirror.copy(&request));
        let failure = BodyFailure::default();
        let request =
            request.map(|body| Body::new(ForwardedBody::new(body, failure.clone(), copy)));
        let sent = self.destinations.send(request).await;
        let (mut response, upstream) = sent.map_err(|error| failure.or(error))?;
        websocket::relay(handshake, &mut response, self.closing.clone())?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            headers::remove_hop_by_hop(response.headers_mut());
        }
        let location = response.headers().get(header::LOCATION).cloned();
        if let Some(location) = location
            && let Some(location) = self.location_for_client(upstream, &location).await
        {
            response.headers_mut().insert(header::LOCATION, location);
        }
        // The client's connection may use another HTTP version than the connection to the service.
        *response.version_mut() = Version::default();
        // Without this extension, errors in plain text would be converted to JSON.
        response.extensions_mut().insert(ForwardedResponse);
        response.extensions_mut().insert(StreamedBody);
        Ok(response)
    }

    fn rewrite(&self, request: &mut Request<Body>) -> Result<()> {
        let Some(rewrite) = &self.settings.rewrite else {
            return Ok(());
        };
        let uri = request.uri();
        let mut path = rewrite.apply(&self.settings.path.parameters(uri.path()));
        if let Some(query) = uri.query() {
            path = format!("{path}?{query}");
        }
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = Some(PathAndQuery::try_from(path).map_err(Error::internal)?);
        *request.uri_mut() = Uri::from_parts(parts).map_err(Error::internal)?;
        Ok(())
    }

    /// The `Location` for the client, if the service has sent a URL with its own address, which it knows
    /// from the `Host` header. `None` if the header must not be changed.
    async fn location_for_client(
        &self,
        upstream: &UpstreamClient,
        location: &HeaderValue,
    ) -> Option<HeaderValue> {
        let (base, path) = BaseUrl::split(location.to_str().ok()?)?;
        if !upstream.has_instance_at(&base).await {
            return None;
        }
        let path = match &self.settings.rewrite {
            Some(rewrite) => rewrite.undo(&self.settings.path, path)?,
            None => path.to_owned(),
        };
        // For browsers, `//name` and `/\name` are URLs of another site, also with tabs in between.
        let path = path.trim_start_matches(['/', '\\', '\t']);
        HeaderValue::try_from(format!("/{path}")).ok()
    }
}
