//! [`ResponseFormat`]: how the messages of a service are sent to the client.

use std::{error::Error as StdError, sync::Arc};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use catena_middleware::{
    Transport,
    error::{Error, Result, reasons},
};
use http::{HeaderName, HeaderValue, header, request::Parts};
use prost::Message;
use prost_reflect::DynamicMessage;
use tonic::Status;

use super::{application_error, error_details, json_writer::JsonWriter};
use crate::{
    CallRules,
    binding::{Binding, HttpBody},
    client::Call,
    metadata,
    schema::any_types::TypeResolver,
};

/// With the value `off`, a response is the message itself, without `code` and `message`.
const ENVELOPE: HeaderName = HeaderName::from_static("x-envelope");

/// The JSON of a [`Success`](catena_middleware::Success) before its status, and between the status
/// and the data.
const SUCCESS: [&str; 2] = [r#"{"code":"#, r#","message":"success","data":"#];

/// Room for the envelope and the names of the fields, in addition to the size of the message.
const JSON_EXTRA_BYTES: usize = 256;

/// How the messages of a service are sent to the client.
pub(crate) struct ResponseFormat {
    binding: Arc<Binding>,
    /// For requesting the types in `Any` values.
    transport: Arc<Transport>,
    has_envelope: bool,
    follows_gin: bool,
}

impl ResponseFormat {
    pub(crate) fn new(binding: Arc<Binding>, transport: Arc<Transport>, request: &Parts) -> Self {
        let rules = CallRules::of(&request.extensions);
        let is_declined = request
            .headers
            .get(ENVELOPE)
            .is_some_and(|value| value == "off");
        let is_websocket = binding.method.is_client_streaming();
        Self {
            binding,
            transport,
            has_envelope: !is_websocket && !rules.omits_envelope && !is_declined,
            follows_gin: rules.follows_gin,
        }
    }

    /// The response for a call of a method that returns one message.
    pub(crate) async fn respond(&self, mut call: Call) -> Result<Response> {
        let message = match call.only_message().await {
            Ok(message) => message,
            Err(status) => return Err(Box::pin(self.call_error(status, call)).await),
        };
        let (content_type, body) = match self.binding.returns_http_body {
            true => self.http_body(message)?,
            false => (
                HeaderValue::from_static("application/json"),
                self.json(message).await?,
            ),
        };

        let mut response = Response::new(Body::from(body));
        *response.status_mut() = self.binding.status;
        *response.headers_mut() = metadata::of_call(&call);
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, content_type);
        Ok(response)
    }

    /// The JSON of an encoded message.
    pub(crate) async fn json(&self, encoded: Bytes) -> Result<Bytes> {
        let capacity = encoded.len() + JSON_EXTRA_BYTES;
        let message = self.decode(encoded)?;
        let (before, after) = match self.has_envelope {
            true => ([SUCCESS[0], self.binding.status.as_str(), SUCCESS[1]], "}"),
            false => ([""; 3], ""),
        };
        let write = |types: &mut TypeResolver<'_>| {
            let mut json = Vec::with_capacity(capacity);
            for part in before {
                json.extend_from_slice(part.as_bytes());
            }
            let mut writer = JsonWriter::new(&mut json, types);
            writer.writes_go_structs = self.follows_gin;
            let written = match &self.binding.response_field {
                Some(field) => writer.field(&message, field),
                None => writer.message(&message),
            };
            written.map_err(invalid)?;
            json.extend_from_slice(after.as_bytes());
            Ok(Bytes::from(json))
        };
        self.binding.types.convert(&self.transport, write).await
    }

    /// The media type and the bytes in an encoded message with a `google.api.HttpBody`.
    pub(super) fn http_body(&self, mut encoded: Bytes) -> Result<(HeaderValue, Bytes)> {
        if let Some(field) = &self.binding.response_field {
            let message = self.decode(encoded)?;
            let body = message
                .get_field(field)
                .as_message()
                .map(Message::encode_to_vec);
            encoded = body.unwrap_or_default().into();
        }
        let HttpBody { content_type, data } = HttpBody::decode(encoded).map_err(invalid)?;
        let content_type = HeaderValue::try_from(content_type)
            .ok()
            .filter(|kind| !kind.is_empty());
        let unknown = HeaderValue::from_static("application/octet-stream");
        Ok((content_type.unwrap_or(unknown), data))
    }

    /// The error for a call that has failed before the response has begun, with its metadata.
    pub(super) async fn call_error(&self, status: Status, call: Call) -> Error {
        let trailers = status.metadata().as_ref();
        let headers = metadata::for_client(&call.headers, Some(trailers));
        self.error(status).await.with_headers(headers)
    }

    /// The error for a status, with all its details.
    pub(super) async fn error(&self, status: Status) -> Error {
        // Only an error of the gateway itself has a source.
        let details = match status.source() {
            Some(_) => Vec::new(),
            None => error_details::remaining(&status),
        };
        if details.is_empty() {
            return self.plain_error(status);
        }

        let types = &self.binding.types;
        let write = |types: &mut TypeResolver<'_>| Ok(error_details::to_json(&details, types));
        // If reflection fails, the error of the call is more important.
        let json = types.convert(&self.transport, write).await;
        let json =
            json.unwrap_or_else(|_error| error_details::to_json(&details, &mut types.resolver()));
        self.plain_error(status).with_grpc_details(json)
    }

    /// The error for a status, without the details that need reflection.
    pub(crate) fn plain_error(&self, status: Status) -> Error {
        match application_error::code(&status) {
            Some(code) if self.follows_gin => application_error::new(code, status),
            Some(_) | None => status.into(),
        }
    }

    /// The id of the server-sent event for an encoded message, if its method has ids.
    pub(super) fn event_id(&self, encoded: &Bytes) -> Option<i64> {
        let field = self.binding.event_id.as_ref()?;
        self.decode(encoded.clone()).ok()?.get_field(field).as_i64()
    }

    fn decode(&self, encoded: Bytes) -> Result<DynamicMessage> {
        DynamicMessage::decode(self.binding.output.clone(), encoded).map_err(invalid)
    }
}

fn invalid(cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Error {
    Error::of(&reasons::BAD_UPSTREAM_RESPONSE).with_source(cause)
}
