//! The messages: a type, headers, and a JSON object.

use std::collections::HashMap;

use bytes::Bytes;
use catena_middleware::error::Error;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

use crate::{access::TOKEN, error::Result};

/// The response to any request that has failed.
const ERROR_RESPONSE: &str = "ErrorResponse";

/// The first size of a call's two buffers. Each stream keeps them, and tonic's default is 8 KiB.
const BUFFER_BYTES: usize = 512;

/// Waiting pushes are sent together up to this size.
const BATCH_BYTES_MAX: usize = 32 << 10;

/// Room for the fields that end a response or a push.
const END_BYTES: usize = 96;

/// Encodes and decodes payloads with small buffers.
pub(super) struct PayloadCodec;

impl Codec for PayloadCodec {
    type Encode = Payload;
    type Decode = Payload;
    type Encoder = ProstEncoder<Payload>;
    type Decoder = ProstDecoder<Payload>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<Payload, Payload>::raw_encoder(BufferSettings::new(
            BUFFER_BYTES,
            BATCH_BYTES_MAX,
        ))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstCodec::<Payload, Payload>::raw_decoder(BufferSettings::new(
            BUFFER_BYTES,
            BATCH_BYTES_MAX,
        ))
    }
}

/// Every request, response and push.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Payload {
    #[prost(message, optional, tag = "2")]
    metadata: Option<Metadata>,
    #[prost(message, optional, tag = "3")]
    body: Option<Any>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Metadata {
    #[prost(string, tag = "3")]
    kind: String,
    #[prost(map = "string, string", tag = "7")]
    headers: HashMap<String, String>,
    #[prost(string, tag = "8")]
    client_ip: String,
}

/// `google.protobuf.Any`, whose type Nacos leaves empty.
#[derive(Clone, PartialEq, prost::Message)]
struct Any {
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

impl Payload {
    pub(super) fn new(kind: &str, json: String) -> Self {
        Self {
            metadata: Some(Metadata {
                kind: kind.to_owned(),
                ..Metadata::default()
            }),
            body: Some(Any { value: json.into() }),
        }
    }

    /// A successful response with these further fields.
    pub(super) fn success(kind: &str, fields: Fields) -> Self {
        Self::new(
            kind,
            fields.0 + r#""resultCode":200,"errorCode":0,"success":true}"#,
        )
    }

    /// A response that reports a failure, with Nacos' code.
    pub(super) fn failure(kind: &str, code: u16, message: &str) -> Self {
        let mut json =
            json!({"resultCode": 500, "errorCode": code, "success": false, "message": message});
        // The client for Rust cannot parse a response without its numbers and booleans.
        match kind {
            "ConfigQueryResponse" => {
                (json["lastModified"], json["beta"]) = (0.into(), false.into())
            }
            "ServiceListResponse" => json["count"] = 0.into(),
            _ => {}
        }
        Self::new(kind, json.to_string())
    }

    /// A failure of the request as a whole.
    pub(super) fn error(code: u16, message: &str) -> Self {
        Self::failure(ERROR_RESPONSE, code, message)
    }

    /// The response to a request that has failed. `kind` is the type of its usual response.
    ///
    /// Clients log in again, or report a refused publication, only if the response has the usual type.
    /// After the other type, the client for Java also leaves its connection, which cannot help with a
    /// refused instance. In all other cases the usual type would harm: the client for Go takes it for an
    /// empty list of instances, and does not fall back to its saved documents.
    pub(super) fn of_error(kind: &str, error: &Error) -> Self {
        let violations = error
            .violations()
            .iter()
            .filter(|it| it.rule != "supported");
        let message = violations.fold(error.message().to_owned(), |message, violation| {
            format!("{message}; {violation}")
        });
        match error.code() {
            401 | 403 => Self::failure(kind, 403, &message),
            code @ (412 | 413 | 422) => Self::failure(kind, code, &message),
            400 if kind.ends_with("InstanceResponse") => Self::failure(kind, 400, &message),
            code => Self::error(code, &message),
        }
    }

    /// A request to the client, which acknowledges it with the same id.
    pub(super) fn push(kind: &str, id: u64, fields: Fields) -> Self {
        let module = match kind {
            "NotifySubscriberRequest" => "naming",
            "ConfigChangeNotifyRequest" => "config",
            _ => "internal",
        };
        Self::new(
            kind,
            fields.0 + &format!(r#""headers":{{}},"module":"{module}","requestId":"{id}"}}"#),
        )
    }

    /// The type, such as `InstanceRequest`.
    pub(super) fn kind(&self) -> &str {
        self.metadata.as_ref().map_or("", |it| &it.kind)
    }

    /// The address that the client reports as its own.
    pub(super) fn client_ip(&self) -> &str {
        self.metadata.as_ref().map_or("", |it| &it.client_ip)
    }

    pub(super) fn token(&self) -> Option<&str> {
        let mut headers = self.metadata.as_ref()?.headers.iter();
        let (_, token) = headers.find(|(name, _)| name.eq_ignore_ascii_case(TOKEN))?;
        Some(token)
    }

    pub(super) fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        let json = self.body.as_ref().map_or(&[][..], |body| &body.value);
        serde_json::from_slice(json).map_err(|error| {
            // The text of the error can quote a document.
            let (kind, line, column) = (self.kind(), error.line(), error.column());
            let message = format!("the JSON is not a valid {kind}: line {line}, column {column}");
            Error::new(400, "INVALID_JSON", message).into()
        })
    }
}

/// The beginning of a JSON object: fields, each followed by a comma. They are text, so that lists of
/// instances need not be converted again for each client.
pub(super) struct Fields(String);

impl Default for Fields {
    fn default() -> Self {
        Self("{".to_owned())
    }
}

impl Fields {
    pub(super) fn with(self, name: &str, value: impl Into<Value>) -> Self {
        let json = value.into().to_string();
        self.with_json(name, json.len(), |text| text.push_str(&json))
    }

    /// Adds a field whose value, of about this length, is appended by `write`.
    pub(super) fn with_json(
        mut self,
        name: &str,
        length: usize,
        write: impl FnOnce(&mut String),
    ) -> Self {
        self.0.reserve(name.len() + length + END_BYTES);
        self.0.extend(["\"", name, "\":"]);
        write(&mut self.0);
        self.0.push(',');
        self
    }
}

/// A text of a request, unless it is missing or blank.
pub(super) fn given(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.trim().is_empty())
}
