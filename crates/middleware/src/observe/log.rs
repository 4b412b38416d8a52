//! The log line of a request.

use std::net::SocketAddr;

use catena_telemetry::log::skips_repetition;

use super::{AccessLog, Outcome};
use crate::{gateway_request::GatewayRequest, request::RequestContext};

/// The first status of client errors, and of server errors.
const CLIENT_ERROR_MIN: u16 = 400;
pub(super) const SERVER_ERROR_MIN: u16 = 500;

/// Writes the log line. Bodies and most headers are left out, because they may contain secrets.
pub(super) fn write(
    context: &RequestContext,
    outcome: &Outcome,
    peer: Option<SocketAddr>,
    access_log: Option<&AccessLog>,
) {
    let has_failed = outcome.status >= SERVER_ERROR_MIN;
    let is_quiet = outcome.status < CLIENT_ERROR_MIN && context.span().tracer().is_quiet();
    if is_quiet {
        return;
    }

    if let Some(log) = access_log {
        log.write(context, outcome, peer);
    }
    if !has_failed && (access_log.is_some() || skips_repetition("request")) {
        return;
    }

    let request = context.gateway();
    let error = context.error();
    let route = context.route_name();
    let service = Some(context.span().tracer().origin().service()).filter(|name| !name.is_empty());
    let reason = error.as_ref().map(|error| error.reason.as_str());
    let cause = error.as_ref().and_then(|error| error.causes.as_deref());

    let protocol = context.protocol().name();
    let trace = context.trace();
    macro_rules! line {
        ($level:ident, $message:literal) => {
            tracing::$level!(
                protocol,
                method = context.method().as_str(),
                route,
                status = outcome.status,
                grpc_status = outcome.grpc.map(|code| code as i32),
                reason,
                cause,
                duration_ms = outcome.duration.as_secs_f64() * 1000.0,
                bytes = outcome.bytes,
                trace_id = %trace.id(),
                span_id = %trace.span_id(),
                parent_id = trace.parent_id().map(tracing::field::display),
                peer = peer.map(tracing::field::display),
                service,
                host = request.and_then(GatewayRequest::host).as_deref(),
                path = request.map(GatewayRequest::target).as_deref(),
                user = request.and_then(GatewayRequest::user),
                user_agent = request.and_then(GatewayRequest::user_agent).as_deref(),
                instance = request.and_then(GatewayRequest::instance),
                $message
            )
        };
    }

    if has_failed {
        line!(warn, "request failed");
    } else {
        line!(info, "request");
    }
}
