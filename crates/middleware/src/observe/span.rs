//! The span of a request, and its figures for the topology.

use std::{net::SocketAddr, time::Duration};

use catena_telemetry::trace::{Attribute, Kind, Span};

use super::{Outcome, log::SERVER_ERROR_MIN, metrics::method_name};
use crate::{gateway_request::GatewayRequest, protocol::Protocol, request::RequestContext};

/// Counts the request, and ends its span. Returns the span if it is recorded. `latency` is the time
/// until the head of the response.
///
/// The span has no query, which may contain secrets. Only the span of a gateway has the host and the
/// path.
pub(super) fn finish(
    context: &RequestContext,
    outcome: &Outcome,
    latency: Duration,
    peer: Option<SocketAddr>,
) -> Option<Span> {
    let (span, route) = (context.span(), context.route_name());
    let method = match context.protocol() {
        Protocol::Http => method_name(context.method()),
        Protocol::Grpc => "",
    };
    let latency = (!context.is_long()).then_some(latency);
    let has_failed = outcome.status >= SERVER_ERROR_MIN;
    if !(has_failed && context.gateway().is_some_and(GatewayRequest::is_excused)) {
        (span.tracer()).count((Kind::Request, method, route), latency, has_failed);
    }

    let span = span.kept(context.started(), latency, has_failed)?;
    describe(&span, method, route);
    if let Some(latency) = latency {
        span.set_first_byte(latency);
    }

    let status = Attribute::Integer(outcome.status.into());
    span.set("http.response.status_code", status);
    if let Some(request) = context.gateway() {
        span.set("url.path", Attribute::Text(&request.path()));
        if let Some(host) = request.host() {
            span.set("server.address", Attribute::Text(without_port(&host)));
        }
    }
    if let Some(code) = outcome.grpc {
        span.set("rpc.grpc.status_code", Attribute::Integer(code as i64));
    }
    if let Some(peer) = peer {
        span.set("client.address", Attribute::Text(&peer.ip().to_string()));
    }

    match (context.error(), has_failed) {
        (Some(error), true) => span.fail(&error.reason),
        (None, true) => span.fail(&outcome.status.to_string()),
        (Some(error), false) => span.set("catena.reason", Attribute::Text(&error.reason)),
        (None, false) => {}
    }

    span.end();
    Some(span)
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if !port.contains(']') => name,
        Some(_) | None => host,
    }
}

/// Names the span of a request. `method` is empty for gRPC.
pub(crate) fn describe(span: &Span, method: &str, route: &str) {
    if method.is_empty() {
        let (service, method) = route.split_once('/').unwrap_or(("", route));
        span.set_name(route);
        span.set("rpc.system", "grpc".into());
        span.set("rpc.service", service.into());
        span.set("rpc.method", method.into());
    } else {
        span.set_name(&format!("{method} {route}"));
        span.set("http.request.method", method.into());
        span.set("http.route", route.into());
    }
}
