//! [`TranscodedService`]: a gRPC service that is called with JSON.

use std::sync::Arc;

use axum::{body::Body, extract::FromRequestParts, response::Response};
use bytes::Bytes;
use catena_middleware::{
    Transport,
    admit::{body, content},
    error::{Error, Result},
    headers::IDEMPOTENCY_KEY,
    long_requests,
    protocol::Repeatable,
    websocket::Upgrade,
};
use http::{Request, request::Parts};
use tokio_util::sync::CancellationToken;

use super::{
    CallRules, WEBSOCKET_REQUIRED,
    binding::Binding,
    client::Call,
    metadata,
    request::{RequestFields, gin},
    response::{ResponseFormat, download, event_stream},
    schema::method_cache::MethodCache,
    websocket::{self, WebSocketTranscoder},
};
use crate::relay::{self, GrpcStream};

/// A gRPC service that is called with JSON.
pub(super) struct TranscodedService {
    transport: Arc<Transport>,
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
            transport: Arc::new(transport),
            closing,
        }
    }

    /// Calls a method, and responds with its result. `parameters` are the decoded parameters of the
    /// path. The futures for streams are boxed, because they are large and rare.
    pub(super) async fn call(
        &self,
        binding: &Arc<Binding>,
        parameters: &[(String, String)],
        request: Request<Body>,
    ) -> Result<Response> {
        let (head, body) = request.into_parts();
        let format = ResponseFormat::new(binding.clone(), self.transport.clone(), &head);
        if binding.method.is_client_streaming() {
            let fields = RequestFields::new(binding.clone(), &head, parameters)?;
            return Box::pin(self.open_websocket(head, fields, format)).await;
        }

        let mut body = match http_body::Body::is_end_stream(&body) {
            true => Bytes::new(),
            false => body::read(body).await?,
        };
        let follows_gin = CallRules::of(&head.extensions).follows_gin && !binding.takes_http_body;
        let mut form = Vec::new();
        if follows_gin
            && let Some(fields) = Box::pin(gin::form_fields(&head.headers, &body)).await?
        {
            form = fields;
            body.clear();
        }
        if !body.is_empty() {
            let takes_any_type = binding.takes_http_body || (follows_gin && gin::is_json(&body));
            content::admit_postponed(&head, takes_any_type)?;
        }
        let fields = RequestFields::with_form(binding.clone(), &head, parameters, form)?;

        let metadata = metadata::of_request(&head)?;
        let message = binding
            .types
            .convert(&self.transport, |types| fields.message(&body, types));
        let message = message.await?;
        let repeatable = is_repeatable(binding, &head).then_some(Repeatable);
        if !binding.method.is_server_streaming() {
            let call = Call::unary(
                &self.transport,
                &binding.path,
                metadata,
                &message,
                repeatable,
            );
            return format.respond(call).await;
        }

        let (closing, permit) = (self.closing.clone(), long_requests::acquire_permit()?);
        let call = Call::with_message(
            &self.transport,
            &binding.path,
            metadata,
            &message,
            repeatable,
        );
        if binding.returns_http_body {
            return Box::pin(download::respond(call, format, closing, permit)).await;
        }

        let as_events = event_stream::accepts_events(&head.headers);
        Box::pin(event_stream::respond(
            call, format, as_events, closing, permit,
        ))
        .await
    }

    async fn open_websocket(
        &self,
        mut head: Parts,
        fields: RequestFields,
        format: ResponseFormat,
    ) -> Result<Response> {
        let metadata = metadata::of_request(&head)?;
        let upgrade = Upgrade::from_request_parts(&mut head, &()).await?;
        let upgrade = upgrade.0.ok_or_else(|| Error::of(&WEBSOCKET_REQUIRED))?;
        let permit = long_requests::acquire_permit()?;
        let (sender, input) = relay::request_stream::<WebSocketTranscoder>();
        let call = Call::with_stream(&self.transport, &fields.binding().path, metadata, input);
        let messages = websocket::to_json(call.begin(), format);
        let stream = GrpcStream { sender, messages };

        let (conversation, closing) = (WebSocketTranscoder { fields }, self.closing.clone());
        Ok(relay::respond(
            upgrade,
            conversation,
            stream,
            closing,
            permit,
        ))
    }
}

/// Whether the route or the method's options say that the service can take this request twice.
fn is_repeatable(binding: &Binding, head: &Parts) -> bool {
    let is_read = binding.is_annotated_get && !binding.method.is_server_streaming();
    let has_key = binding.accepts_idempotency_key && head.headers.contains_key(IDEMPOTENCY_KEY);
    is_read || has_key || head.extensions.get::<Repeatable>().is_some()
}
