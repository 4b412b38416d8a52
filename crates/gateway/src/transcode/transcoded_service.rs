//! [`TranscodedService`]: a gRPC service that is called with JSON.

use axum::{body::Body, extract::FromRequestParts, response::Response};
use catena_middleware::{
    Transport,
    admit::body,
    error::{Error, Result},
};
use http::{HeaderMap, Request, uri::PathAndQuery};
use prost_reflect::MethodDescriptor;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use super::{
    Bodies, WEBSOCKET_REQUIRED, client,
    request::RequestFields,
    response::ResponseFormat,
    response::event_stream,
    schema::{http_rule::method_name, method_cache::MethodCache},
    websocket::WebSocketTranscoder,
};
use crate::{
    idempotency, long_requests,
    relay::{self, GrpcStream},
    websocket::Upgrade,
};

/// A gRPC service that is called with JSON.
pub(super) struct TranscodedService {
    transport: Transport,
    pub(super) methods: MethodCache,
    /// Ends the streams when it is cancelled.
    closing: CancellationToken,
}

impl TranscodedService {
    /// `service` is its name for the log. `transport` must have no time limit. `instances` returns a
    /// number that changes with the instances of the service.
    pub(super) fn new(
        service: &str,
        transport: Transport,
        instances: impl Fn() -> u64 + Send + Sync + 'static,
        closing: CancellationToken,
    ) -> Self {
        Self {
            methods: MethodCache::new(service, transport.clone(), instances),
            transport,
            closing,
        }
    }

    /// Calls a method, and responds with its result. `parameters` are the decoded parameters of the
    /// path.
    pub(super) async fn call(
        &self,
        method: &MethodDescriptor,
        bodies: &Bodies,
        parameters: &[(String, String)],
        request: Request<Body>,
    ) -> Result<Response> {
        let (mut parts, body) = request.into_parts();
        let format = ResponseFormat::new(method.output(), &bodies.response, &parts.headers);
        let query = parts.uri.query().unwrap_or_default();
        let (transport, path) = (self.transport_for(&parts.headers), grpc_path(method)?);
        let closing = self.closing.clone();
        if method.is_client_streaming() {
            let fields = RequestFields::new(method.input(), "*", query, parameters)?;
            let upgrade = Upgrade::from_request_parts(&mut parts, &()).await?;
            let upgrade = upgrade.0.ok_or_else(|| Error::of(&WEBSOCKET_REQUIRED))?;
            let permit = long_requests::acquire_permit()?;
            let (sender, input) = relay::request_stream();
            let stream = GrpcStream {
                sender,
                messages: client::begin_stream(transport, path, input),
            };
            let conversation = WebSocketTranscoder { fields, format };
            return Ok(relay::respond(
                upgrade,
                conversation,
                stream,
                closing,
                permit,
            ));
        }
        let fields = RequestFields::new(method.input(), &bodies.request, query, parameters)?;
        let message = fields.message(&body::read(body).await?)?;
        if method.is_server_streaming() {
            let permit = long_requests::acquire_permit()?;
            let as_events = event_stream::accepts_events(&parts.headers);
            let messages = client::server_stream(transport, path, message);
            return event_stream::respond(messages, format, as_events, closing, permit).await;
        }
        format.unary_response(client::call(transport, path, message).await?)
    }

    /// The transport for the call of a request with these headers. If they have an idempotency key,
    /// the call has it too, so that the service can recognise a repeated request.
    fn transport_for(&self, headers: &HeaderMap) -> Transport {
        let transport = self.transport.clone();
        let Some(key) = headers.get(idempotency::HEADER).cloned() else {
            return transport;
        };
        let add_key = move |mut request: Request<tonic::body::Body>| {
            let headers = request.headers_mut();
            headers.insert(idempotency::HEADER, key.clone());
            request
        };
        Transport::new(transport.map_request(add_key))
    }
}

fn grpc_path(method: &MethodDescriptor) -> Result<PathAndQuery> {
    let path = format!("/{}", method_name(method));
    PathAndQuery::try_from(path).map_err(Error::internal)
}
