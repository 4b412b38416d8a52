//! gRPC calls to services in other processes, found through the registry.

use catena_middleware::{
    Language, Outbound, RequestContext, Result, Transport,
    deadline::GRPC_TIMEOUT,
    error::{Error, Reason, reasons},
    gateway_request::GatewayRequest,
    protocol::Protocol,
};
use catena_registry::channel::{self, Call, CallOptions, CallTimeout, Channel};
use http::{Request, Response, header};
use http_body_util::BodyExt;
use tonic::{Status, body::Body};
use tower::ServiceExt;

use crate::{RequestSender, Upstream};

/// No instance can take the call: there is none, or all are draining, unhealthy or ejected. The
/// message of the error also names the service.
pub static NO_INSTANCE: Reason = Reason::new(
    503,
    "NO_INSTANCE",
    "没有可用的服务实例",
    "no instance of the service is available",
);

/// A transport over a load-balanced channel. Each call carries the deadline, the trace and the
/// language of the current request.
///
/// Calls are protected by retries and a circuit breaker. Channels of an `App` use its settings;
/// other channels use the defaults.
///
/// Over a channel of an `App`, calls also carry the verified `Authorization` header of the current
/// request. Other channels can lead to services outside the registry, which could act as the user
/// with its token.
pub fn balanced_transport(channel: Channel, outbound: &Outbound) -> Transport {
    if let Some(upstream) = channel.extension::<Upstream>().cloned() {
        return outbound.transport(upstream.protect(channel));
    }
    let upstream = Upstream::with_defaults(channel.service());
    let client = upstream.protect(channel);
    let transport = outbound.transport(client.map_request(remove_added_authorization));
    Transport::new(transport.map_request(mark_own_authorization))
}

/// Marks a request that had an `Authorization` header before [`Outbound`] added one.
#[derive(Clone, Copy, Debug)]
struct OwnAuthorization;

fn mark_own_authorization(mut request: Request<Body>) -> Request<Body> {
    if request.headers().contains_key(header::AUTHORIZATION) {
        request.extensions_mut().insert(OwnAuthorization);
    }
    request
}

fn remove_added_authorization(mut request: Request<Body>) -> Request<Body> {
    if request.extensions().get::<OwnAuthorization>().is_none() {
        request.headers_mut().remove(header::AUTHORIZATION);
    }
    request
}

impl RequestSender for Channel {
    const PROTOCOL: Protocol = Protocol::Grpc;

    fn begin(&self, request: Request<Body>, mut options: CallOptions) -> Call {
        // `Outbound` sets a timeout header for each call that has a time limit. For a call without
        // this header, the default limit of the channel must not apply either.
        if options.limit == CallTimeout::Default && !request.headers().contains_key(GRPC_TIMEOUT) {
            options.limit = CallTimeout::Never;
        }
        let mut call = self.client().begin(request, options);
        if !self.client().has_had_instances() {
            call.is_optional =
                RequestContext::at_gateway(GatewayRequest::excuse_absent_service) == Some(true);
        }
        call
    }

    fn send_once(&self, call: &Call) -> impl Future<Output = Result<Response<Body>>> + Send {
        send_once(self.client(), call)
    }
}

/// Sends the request of a call to one instance.
pub(crate) async fn send_once(client: &channel::Client, call: &Call) -> Result<Response<Body>> {
    let mut response = client.attempt(call).await.map_err(call_error)?;
    if let Some(endpoint) = response.body_mut().take_endpoint() {
        RequestContext::at_gateway(|request| request.set_instance(endpoint));
    }
    Ok(response.map(|body| Body::new(body.map_err(Status::from))))
}

/// The error for a call that got no response. The instance and its address are only logged.
fn call_error(error: channel::Error) -> Error {
    let reason = match &error {
        channel::Error::NoInstance { service, .. } => {
            return no_instance(service).with_source(error);
        }
        channel::Error::Deadline => &reasons::DEADLINE_EXCEEDED,
        channel::Error::InvalidResponse { .. } => &reasons::BAD_UPSTREAM_RESPONSE,
        channel::Error::Unreachable { .. }
        | channel::Error::Refused { .. }
        | channel::Error::Lost { .. } => &reasons::UPSTREAM_UNAVAILABLE,
    };
    Error::of(reason).with_source(error)
}

fn no_instance(service: &str) -> Error {
    let message = Language::current().pick(
        format!("服务 {service} 没有可用的实例"),
        format!("no instance of the service {service} is available"),
    );
    Error::of(&NO_INSTANCE).with_message(message)
}

#[cfg(test)]
mod tests {
    use catena_registry::balance::NoInstance;

    use super::*;

    #[test]
    fn instances_are_only_named_in_the_log() {
        let lost = channel::Error::Lost {
            instance: "user-1".to_owned(),
            address: "10.0.0.7:50051".to_owned(),
            reason: "reset".to_owned(),
        };
        let invalid = channel::Error::InvalidResponse {
            instance: "user-1".to_owned(),
            address: "10.0.0.7:50051".to_owned(),
            reason: "no HTTP version".to_owned(),
        };
        let no_instance = channel::Error::NoInstance {
            service: "user".to_owned(),
            why: NoInstance::default(),
            last: None,
        };

        for (error, reason) in [
            (lost, &reasons::UPSTREAM_UNAVAILABLE),
            (invalid, &reasons::BAD_UPSTREAM_RESPONSE),
            (no_instance, &NO_INSTANCE),
            (channel::Error::Deadline, &reasons::DEADLINE_EXCEEDED),
        ] {
            let text = error.to_string();
            let error = call_error(error);
            assert!(error.is(reason), "{error:?}");
            assert!(error.causes().unwrap().contains(&text), "{error:?}");
            assert!(!error.message().contains("user-1"));
            let names_service = error.message().contains("user");
            assert_eq!(names_service, error.is(&NO_INSTANCE), "{error:?}");
        }
    }
}
