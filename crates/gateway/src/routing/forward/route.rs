//! [`Route`]: responds to the requests of a route.

use std::{mem, pin::pin, sync::Arc};

use axum::body::Body;
use catena_app::{ForwardedResponse, ResponseDeadline};
use catena_middleware::{
    admit::target::decode,
    error::Result,
    future::boxed,
    integrity::{self, KeepEncoding},
    observe::StreamedBody,
    protocol::{Protocol, Repeatable},
};
use catena_registry::ServiceName;
use catena_transcode::GrpcMethod;
use http::{HeaderMap, Request, Response, StatusCode, Version, header};
use http_body::Body as _;
use tokio::time::Instant;

use super::{
    UpstreamClient, body,
    departure::Departure,
    destinations::Destinations,
    headers,
    mirror::Mirror,
    path, spool,
    websocket::{self, Handshake},
};
use crate::routing::{
    identity::{Gatekeeper, VerifiedHeaders},
    options::Shared,
    settings::{Address, RouteSettings, Servers, Target},
};

/// A route, with the clients of its services.
pub(in crate::routing) struct Route {
    pub(in crate::routing) settings: Arc<RouteSettings>,
    /// The name in logs and metrics.
    label: Arc<str>,
    destinations: Destinations,
    mirror: Option<Mirror>,
    pub(in crate::routing) gatekeeper: Option<Gatekeeper>,
    shared: Arc<Shared>,
}

impl Route {
    /// `upstream` returns the client for an address. Routes share the clients.
    pub(in crate::routing) fn new(
        settings: Arc<RouteSettings>,
        label: Arc<str>,
        mut upstream: impl FnMut(Address) -> Arc<UpstreamClient>,
        shared: Arc<Shared>,
    ) -> Self {
        let destinations = match &settings.target {
            Target::Services(services) => {
                Destinations::services(services, settings.protocol, &mut upstream)
            }
            Target::Url(servers) => Destinations::one(upstream(Address::Url(servers.clone()))),
            Target::Grpc(_) | Target::Annotated(_) | Target::Folder(_) | Target::Reply(_) => {
                Destinations::default()
            }
        };

        let mirror = settings.mirror.clone();
        let mirror = mirror.map(|name| upstream(Address::Service(name, settings.protocol)));
        let gatekeeper = settings
            .auth_request()
            .map(|request| Gatekeeper::new(request, upstream(request.address.clone())));
        Self {
            label,
            gatekeeper,
            destinations,
            mirror: mirror.map(|upstream| Mirror::new(upstream, shared.stop_deadline.clone())),
            settings,
            shared,
        }
    }

    /// The route that passes the same requests on to the gateways of another region.
    pub(in crate::routing) fn to_gateways(
        &self,
        gateways: &Servers,
        client: &Arc<UpstreamClient>,
    ) -> Self {
        let settings = Arc::new(self.settings.to_gateways(gateways.clone()));
        Self::new(
            settings,
            self.label(),
            |_| client.clone(),
            self.shared.clone(),
        )
    }

    pub(in crate::routing) fn is_single_writer(&self) -> bool {
        self.settings.is_single_writer
    }

    /// The registered services that get requests of this route.
    pub(in crate::routing) fn services(&self) -> Vec<ServiceName> {
        self.settings.target.called_services()
    }

    pub(in crate::routing) fn label(&self) -> Arc<str> {
        self.label.clone()
    }

    /// Removes the headers that only `auth-request` may set from a client's request.
    pub(in crate::routing) fn remove_verified_headers(&self, headers: &mut HeaderMap) {
        if let Some(vouchers) = &self.shared.vouchers {
            vouchers.remove_from(headers, &self.settings.passed_headers);
        }
    }

    /// Keeps the middleware from decompressing a body that the service must get as it is. Call it
    /// when the route is found.
    pub(in crate::routing) fn keep_encoding_if_needed(&self, request: &mut Request<Body>) {
        if !request.body().is_end_stream()
            && self.settings.rules().is_forwarded
            && request.headers().contains_key(header::CONTENT_ENCODING)
            && !(self.settings.forwarding.decompress_requests && integrity::may_decompress(request))
        {
            request.extensions_mut().insert(KeepEncoding);
        }
    }

    /// Responds to a request, which it takes out of the reference. The middleware enforces the time
    /// limit of the route.
    ///
    /// Large futures are boxed, so that the future of a plain request stays small.
    pub(in crate::routing) async fn serve(
        &self,
        request: &mut Request<Body>,
        protocol: Protocol,
        verified: Option<&VerifiedHeaders>,
    ) -> Result<Response<Body>> {
        let (settings, options) = (&*self.settings, &self.shared.options);
        let changes = settings.request_headers.as_ref();
        let changes = changes.map(|changes| changes.fill(&settings.path, request));
        let change_headers = |request: &mut Request<Body>| {
            if let Some(verified) = verified {
                verified.add_to(request.headers_mut());
            }
            if let Some(changes) = &changes {
                changes.apply_to_request(request.headers_mut());
            }
        };

        if let Some(rules) = &settings.call_rules {
            request.extensions_mut().insert(rules.clone());
        }
        if settings.idempotent.covers(request.headers()) {
            request.extensions_mut().insert(Repeatable);
        }

        match &settings.target {
            Target::Folder(folder) => return folder.respond(settings, &self.shared, request),
            Target::Reply(reply) => return reply.respond(&settings.path, request),
            Target::Grpc(method) => {
                change_headers(request);
                return boxed(|| self.transcode(method, mem::take(request))).await;
            }
            Target::Annotated(service) => {
                change_headers(request);
                return boxed(|| {
                    self.shared
                        .transcoder
                        .call_annotated(service.as_str(), mem::take(request))
                })
                .await;
            }
            Target::Services(_) | Target::Url(_) => {}
        }

        if protocol == Protocol::Http
            && settings.forwarding.buffer_requests
            && spool::is_needed(request)
        {
            boxed(|| spool::read(request)).await?;
        }

        let handshake = Handshake::begin(request);
        let prefix = path::for_service(request, settings)?;
        headers::for_service(request, protocol, settings.forwarding, prefix);
        change_headers(request);

        let mut second_handshake = None;
        let mut copy = None;
        if handshake.is_some() {
            headers::request_websocket(request.headers_mut());
            if !settings.forwarding.preserve_host {
                second_handshake = websocket::without_own_origin(request);
            }
        } else if let Some(mirror) = &self.mirror {
            copy = mirror.copy(request, protocol);
        }

        // A gRPC stream can take any time until its first message.
        let is_timed = protocol == Protocol::Http && settings.timeout.is_none();
        let timeout = is_timed.then_some(options.response_timeout);
        let upload = body::for_service(request, copy, timeout, self.shared.vouchers.as_ref())?;
        let deadline = timeout
            .filter(|_| upload.is_none())
            .map(|timeout| ResponseDeadline(Instant::now() + timeout));
        let (mut response, mut upstream) = {
            let sent = pin!(self.destinations.send(request, protocol, deadline));
            match upload {
                None => sent.await?,
                Some(upload) => upload.watch(sent).await?,
            }
        };

        if let Some(mut request) = second_handshake
            && response.status() == StatusCode::FORBIDDEN
        {
            (response, upstream) =
                Box::pin(self.destinations.send(&mut request, protocol, deadline)).await?;
        }

        let departure = || Departure::new(upstream, options.unregistered_timeout);
        websocket::relay(
            handshake,
            &mut response,
            departure,
            &self.shared.stop_deadline,
        )?;
        let is_complete = body::read_if_arrived(response.body_mut());
        if !is_complete && protocol == Protocol::Http {
            response = response.map(|body| departure().watch(body));
        }
        if self.prepare_for_client(&mut response, is_complete) {
            let headers = response.headers_mut();
            Box::pin(path::correct_location(headers, settings, upstream)).await;
        }
        Ok(response)
    }

    /// Changes the head of a response for the client. Returns whether it has a `Location`.
    fn prepare_for_client(&self, response: &mut Response<Body>, is_complete: bool) -> bool {
        let status = response.status();
        // The client's connection may use another HTTP version than the connection to the service.
        *response.version_mut() = Version::default();

        let extensions = response.extensions_mut();
        if !is_complete {
            extensions.insert(StreamedBody);
        }
        if status.is_client_error() || status.is_server_error() {
            // Without this extension, errors in plain text would be converted to JSON.
            extensions.insert(ForwardedResponse);
        }
        if !self.settings.forwarding.compress_responses {
            extensions.insert(KeepEncoding);
        }
        status != StatusCode::SWITCHING_PROTOCOLS && headers::for_client(response.headers_mut())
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
        self.shared
            .transcoder
            .call(method, &parameters, request)
            .await
    }
}
