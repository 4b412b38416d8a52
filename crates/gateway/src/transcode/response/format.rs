//! [`ResponseFormat`]: how the messages of a service are sent to the client.

use axum::{
    Json,
    body::Body,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use catena_middleware::{
    Success,
    error::{Error, Result, reasons},
};
use http::{HeaderMap, HeaderValue, header};
use prost_reflect::{
    DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage, SerializeOptions,
};
use serde::{Serialize, Serializer, ser::Error as _};

use crate::transcode::fields::find;

/// With the value `off`, a response is the message itself, without `code` and `message`.
const ENVELOPE: &str = "x-envelope";

/// As in grpc-gateway and kratos, fields with their default value are present.
const OPTIONS: SerializeOptions = SerializeOptions::new().skip_default_fields(false);

/// The message with which a service returns a file, a page or another body that is not JSON.
pub(crate) const HTTP_BODY: &str = "google.api.HttpBody";

/// How the messages of a service are sent to the client.
pub(crate) struct ResponseFormat {
    message: MessageDescriptor,
    /// The field that is sent; the whole message if `None`.
    field: Option<FieldDescriptor>,
    has_envelope: bool,
}

impl ResponseFormat {
    /// `field` is the field that is sent, or empty for the whole message. `headers` are those of
    /// the request.
    pub(crate) fn new(message: MessageDescriptor, field: &str, headers: &HeaderMap) -> Self {
        let envelope = headers.get(ENVELOPE);
        Self {
            field: find(&message, field),
            message,
            has_envelope: envelope.is_none_or(|value| value != "off"),
        }
    }

    /// The response with an encoded message, as JSON.
    pub(crate) fn response(&self, encoded: Bytes) -> Result<Response<Body>> {
        Ok(self.json(self.decode(encoded)?))
    }

    /// The response of a method that returns one message. The body in a `google.api.HttpBody` is
    /// sent as it is.
    pub(crate) fn unary_response(&self, encoded: Bytes) -> Result<Response<Body>> {
        let reply = self.decode(encoded)?;
        Ok(match reply.http_body() {
            Some(response) => response,
            None => self.json(reply),
        })
    }

    fn json(&self, reply: Reply) -> Response<Body> {
        match self.has_envelope {
            true => Success::new(reply).into_response(),
            false => Json(reply).into_response(),
        }
    }

    /// The JSON of an encoded message, without an envelope.
    pub(crate) fn text(&self, encoded: Bytes) -> Result<String> {
        serde_json::to_string(&self.decode(encoded)?).map_err(Error::internal)
    }

    fn decode(&self, encoded: Bytes) -> Result<Reply> {
        let message = DynamicMessage::decode(self.message.clone(), encoded);
        let invalid = |error| Error::of(&reasons::BAD_UPSTREAM_RESPONSE).with_source(error);
        Ok(Reply {
            message: message.map_err(invalid)?,
            field: self.field.clone(),
        })
    }
}

/// A message, or one of its fields, in protobuf's JSON format.
struct Reply {
    message: DynamicMessage,
    field: Option<FieldDescriptor>,
}

impl Reply {
    /// The body in a `google.api.HttpBody`, with its media type. `None` for other messages.
    fn http_body(&self) -> Option<Response<Body>> {
        let field = self.field.as_ref();
        let field = field.map(|field| self.message.get_field(field));
        let message = match &field {
            Some(value) => value.as_message()?,
            None => &self.message,
        };
        if message.descriptor().full_name() != HTTP_BODY {
            return None;
        }
        let data = message.get_field_by_name("data")?;
        let mut response = data.as_bytes()?.clone().into_response();
        let kind = message.get_field_by_name("content_type")?;
        if let Ok(kind) = HeaderValue::from_str(kind.as_str()?)
            && !kind.is_empty()
        {
            response.headers_mut().insert(header::CONTENT_TYPE, kind);
        }
        Some(response)
    }
}

impl Serialize for Reply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(field) = &self.field else {
            return self.message.serialize_with_options(serializer, &OPTIONS);
        };
        // `prost-reflect` serializes only whole messages.
        let message = serde_json::value::Serializer;
        let message = self.message.serialize_with_options(message, &OPTIONS);
        let message = message.map_err(S::Error::custom)?;
        message.get(field.json_name()).serialize(serializer)
    }
}
