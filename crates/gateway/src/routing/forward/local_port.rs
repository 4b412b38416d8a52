//! A port on 127.0.0.1 that passes the calls of a program on to one service.
//!
//! The program trusts its own calls, so none of the gateway's rules for clients applies: there is no
//! limit on bodies or on time, and the headers stay as they are. Discovery, balancing, retries and TLS are
//! those of a catch-all route.

use std::{
    convert::Infallible,
    io,
    net::{IpAddr, Ipv4Addr},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use axum::body::Body;
use catena_app::App;
use catena_middleware::{
    Error, RequestContext, Result,
    admit::{host::Hosts, origin},
    future::boxed,
    gateway_request::ConfiguredRoute,
    path::host,
    protocol::Protocol,
    serve::{ConnectionLimits, ServeOptions, ServerHandle, Threads, serve_on},
};
use catena_registry::ServiceName;
use catena_telemetry::trace::Tracer;
use futures_util::StreamExt;
use http::{HeaderMap, Request, Response, StatusCode, Version, header};
use http_body::Body as _;
use http_body_util::{BodyStream, StreamBody};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower::service_fn;

use super::{
    UpstreamClient, body,
    departure::Departure,
    headers, path,
    websocket::{self, Handshake},
};
use crate::routing::{
    RouteOptions,
    settings::{Address, BaseUrl},
};

/// Longer than any client keeps an idle connection, so that no request meets a closing one.
const PATIENCE: Duration = Duration::from_secs(24 * 3600);

const LIMITS: ConnectionLimits = ConnectionLimits {
    head: PATIENCE,
    idle: PATIENCE,
    write_idle: PATIENCE,
    // A gRPC client sends all of its streams over one connection.
    streams_max: 16 << 10,
    drain: Duration::ZERO,
};

/// Opens the port for a service; 0 selects a free port. `tracer` is that of the calling program.
pub async fn open_local_port(
    app: &App,
    service: ServiceName,
    port: u16,
    tracer: Tracer,
) -> io::Result<ServerHandle> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    let address = Address::Service(service.clone(), None);
    let port = Arc::new(LocalPort {
        upstream: Arc::new(UpstreamClient::new(app.clone(), address)),
        hosts: Hosts::Loopback(vec![service.to_string()]),
        service,
        tracer,
        unregistered_timeout: RouteOptions::default().unregistered_timeout,
        stop_deadline: app.stop_deadline(),
    });

    let handler = service_fn(move |mut request| {
        let port = port.clone();
        boxed(|| async move { Ok::<_, Infallible>(port.respond(&mut request).await) })
    });
    let options = ServeOptions {
        threads: Threads::PerCore,
        sends_pings: false,
    };
    serve_on(options, listener, handler, LIMITS, None)
}

struct LocalPort {
    service: ServiceName,
    upstream: Arc<UpstreamClient>,
    hosts: Hosts,
    tracer: Tracer,
    unregistered_timeout: Duration,
    stop_deadline: CancellationToken,
}

impl ConfiguredRoute for LocalPort {
    fn finish(&self, _status: StatusCode, _headers: &mut HeaderMap) {}

    fn is_catch_all(&self) -> bool {
        true
    }
}

impl LocalPort {
    async fn respond(self: &Arc<Self>, request: &mut Request<Body>) -> Response<Body> {
        let context = RequestContext::of_outgoing(request, &self.tracer);
        if let Some(call) = context.gateway() {
            call.set_route(self.clone());
        }

        let protocol = context.protocol();
        let work = pin!(context.clone().scope(async {
            let uri = request.uri().clone();
            let forwarded = self.forward(request, protocol).await;
            self.record(&context, uri.path(), forwarded.as_ref().err());
            forwarded.unwrap_or_else(|error| protocol.error_response(error))
        }));
        work.await
    }

    async fn forward(
        &self,
        request: &mut Request<Body>,
        protocol: Protocol,
    ) -> Result<Response<Body>> {
        self.refuse_web_pages(request)?;
        let handshake = Handshake::begin(request);
        headers::for_callee(request, protocol);
        if handshake.is_some() {
            headers::request_websocket(request.headers_mut());
        }

        let mut response = self.upstream.send(request, protocol, None).await?;
        let departure = || Departure::new(&self.upstream, self.unregistered_timeout);
        websocket::relay(handshake, &mut response, departure, &self.stop_deadline)?;
        if !body::read_if_arrived(response.body_mut()) && !response.body().is_end_stream() {
            response = response.map(|body| match protocol {
                Protocol::Http => departure().watch(body),
                Protocol::Grpc => with_errors_as_trailers(body),
            });
        }

        *response.version_mut() = Version::default();
        if response.status() != StatusCode::SWITCHING_PROTOCOLS
            && headers::for_client(response.headers_mut())
        {
            Box::pin(self.correct_location(response.headers_mut())).await;
        }
        Ok(response)
    }

    /// A browser on this machine must not call the service for a page of another site. Such a page can
    /// point its own name at 127.0.0.1, but it can neither send an IP address as that name, nor use HTTP/2
    /// without TLS.
    fn refuse_web_pages(&self, request: &Request<Body>) -> Result<()> {
        if request.version() == Version::HTTP_2 {
            return Ok(());
        }

        let is_address = |host: &str| host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        if let Err(error) = self.hosts.admit(request)
            && !host(request).is_some_and(|host| is_address(&host))
        {
            return Err(error.with_message(format!(
                "the Host header of a call to {0} must be an IP address, localhost or {0}",
                self.service
            )));
        }
        origin::admit_forwarded(request)
    }

    /// A redirect to the instance's own address would lead the program past this port.
    async fn correct_location(&self, headers: &mut HeaderMap) {
        if let Some(Ok(location)) = headers.get(header::LOCATION).map(|it| it.to_str())
            && let Some((base, path)) = BaseUrl::split(location)
            && self.upstream.has_instance_at(&base).await
            && let Some(location) = path::on_same_site(path)
        {
            headers.insert(header::LOCATION, location);
        }
    }

    /// Ends the span of a call. The attempts have counted it already.
    fn record(&self, context: &RequestContext, path: &str, error: Option<&Error>) {
        if let Some(span) = context
            .span()
            .kept(context.started(), None, error.is_some())
        {
            match context.protocol() {
                Protocol::Grpc => span.set_name(path.trim_start_matches('/')),
                Protocol::Http => span.set_name(&format!("{} {}", context.method(), self.service)),
            }
            if let Some(error) = error {
                span.fail(error.reason());
            }
            span.end();
        }

        if let Some(error) = error {
            tracing::warn!(
                program = self.tracer.origin().service(),
                callee = self.service.as_str(),
                reason = error.reason(),
                cause = error.causes(),
                "a call of the program has failed"
            );
        }
    }
}

/// Ends a gRPC response that breaks off with the status of the failure, and not with a reset.
fn with_errors_as_trailers(body: Body) -> Body {
    let frames = BodyStream::new(body).map(|frame| {
        frame.or_else(|error| match Error::find(&error) {
            Some(known) => Protocol::Grpc.error_frame(known.clone()),
            None => Err(error),
        })
    });
    Body::new(StreamBody::new(frames))
}
