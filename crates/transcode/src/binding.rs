//! [`Binding`]: a gRPC method, and how HTTP requests and responses map to its messages.

use std::sync::Arc;

use bytes::Bytes;
use http::{StatusCode, Uri};
use prost_reflect::{
    FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor, ReflectMessage, Value,
};

use super::{
    request::user_field,
    schema::{
        any_types::AnyTypes,
        fields::{WellKnown, find, single_message},
        http_rule::{Bodies, HttpRule, method_name},
    },
};

/// The name of [`HttpBody`].
const HTTP_BODY: &str = "google.api.HttpBody";

/// Values of `catena.options.IdempotencyKey`.
const KEY_OPTIONAL: i32 = 1;
const KEY_REQUIRED: i32 = 2;

/// The message for a file, a page or another body that is not converted.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct HttpBody {
    #[prost(string, tag = "1")]
    pub(super) content_type: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) data: Bytes,
}

/// Everything about the calls of a route that does not depend on the request.
#[derive(Debug)]
pub struct Binding {
    pub(super) method: MethodDescriptor,
    /// `/package.Service/Method`.
    pub(super) path: Uri,
    pub(super) input: MessageDescriptor,
    pub(super) output: MessageDescriptor,
    pub(super) body: BodyTarget,
    /// Whether the rules of `google/api/http.proto` apply. Otherwise, the query can set any field.
    pub(super) follows_annotation: bool,
    /// Whether the annotation is for `GET` alone. Other routes can call a method with `GET` even if it changes data.
    pub(super) is_annotated_get: bool,
    /// The field that is sent as the response; the whole message if `None`.
    pub(super) response_field: Option<FieldDescriptor>,
    /// Whether the body of a request is a `google.api.HttpBody`.
    pub takes_http_body: bool,
    /// Whether the response is a `google.api.HttpBody`.
    pub returns_http_body: bool,
    /// The status of a successful response with one message.
    pub status: StatusCode,
    /// Whether a request can have an `Idempotency-Key`.
    pub accepts_idempotency_key: bool,
    /// Whether a request must have an `Idempotency-Key`.
    pub requires_idempotency_key: bool,
    /// The field of a stream's messages with the id of their events.
    pub(super) event_id: Option<FieldDescriptor>,
    /// The field that names the user for whom a built-in service acts.
    pub(super) user: Option<FieldDescriptor>,
    /// The field that a `PATCH` fills with the paths in its body.
    pub(super) update_mask: Option<FieldDescriptor>,
    /// The messages that the paths of field masks can refer to, the most likely one first.
    pub(super) mask_roots: Vec<MessageDescriptor>,
    pub(super) types: Arc<AnyTypes>,
}

/// The part of a message that the body of a request sets.
#[derive(Debug)]
pub(super) enum BodyTarget {
    Nothing,
    Message,
    Field(FieldDescriptor),
}

impl Binding {
    /// The binding for a rule of the method's annotation.
    pub(super) fn of_rule(
        method: MethodDescriptor,
        rule: &HttpRule,
        types: Arc<AnyTypes>,
    ) -> Result<Self, String> {
        Ok(Self {
            is_annotated_get: rule.http_method == "GET",
            ..Self::new(method, Some(&rule.bodies), types)?
        })
    }

    /// `bodies` are those of the annotation; `None` for a route that names the method. Fails if they
    /// name a field that does not exist.
    pub(super) fn new(
        method: MethodDescriptor,
        bodies: Option<&Bodies>,
        types: Arc<AnyTypes>,
    ) -> Result<Self, String> {
        let (input, output) = (method.input(), method.output());
        let (request, response) =
            bodies.map_or(("*", ""), |bodies| (&bodies.request, &bodies.response));
        let response_field = body_field(&output, response)?;

        // Each message of a WebSocket is a whole message in JSON.
        let is_websocket = method.is_client_streaming();
        let body = match body_field(&input, request)? {
            _ if is_websocket || request == "*" => BodyTarget::Message,
            Some(field) => BodyTarget::Field(field),
            None => BodyTarget::Nothing,
        };
        let received = match &body {
            BodyTarget::Nothing => None,
            BodyTarget::Message => Some(input.clone()),
            BodyTarget::Field(field) => single_message(field),
        };

        let sent = response_field
            .as_ref()
            .map_or(Some(output.clone()), single_message);
        let is_http_body = |message: &Option<MessageDescriptor>| {
            !is_websocket
                && message
                    .as_ref()
                    .is_some_and(|message| message.full_name() == HTTP_BODY)
        };
        let takes_http_body = is_http_body(&received);
        let has_resource =
            matches!(body, BodyTarget::Field(_)) && received.is_some() && !takes_http_body;

        let path = Uri::try_from(format!("/{}", method_name(&method)));
        let status = match option(&method, "http_status").and_then(|value| value.as_u32()) {
            None | Some(0 | 200) => StatusCode::OK,
            Some(_) if method.is_server_streaming() || is_websocket => {
                return Err("a stream cannot have an http_status".to_owned());
            }
            Some(201) => StatusCode::CREATED,
            Some(202) => StatusCode::ACCEPTED,
            Some(other) => return Err(format!("http_status is {other}, not 200, 201 or 202")),
        };

        let key = option(&method, "idempotency_key").and_then(|value| value.as_enum_number());
        let event_id = match option(&method, "event_id").as_ref().and_then(Value::as_str) {
            None | Some("") => None,
            Some(name) => {
                let is_usable = |field: &FieldDescriptor| {
                    field.kind() == Kind::Int64
                        && !field.is_list()
                        && method.is_server_streaming()
                        && !is_websocket
                };
                Some(find(&output, name).filter(is_usable).ok_or(
                    "event_id must name an int64 field in the messages of a server stream",
                )?)
            }
        };

        Ok(Self {
            status,
            event_id,
            user: user_field(&method),
            accepts_idempotency_key: matches!(key, Some(KEY_OPTIONAL | KEY_REQUIRED)),
            requires_idempotency_key: key == Some(KEY_REQUIRED),
            path: path.map_err(|_invalid| "the name of the method is invalid")?,
            follows_annotation: bodies.is_some() && !is_websocket,
            is_annotated_get: false,
            takes_http_body,
            returns_http_body: is_http_body(&sent),
            update_mask: only_field_mask(&input).filter(|_| has_resource),
            mask_roots: mask_roots(&input, &output),
            method,
            input,
            output,
            body,
            response_field,
            types,
        })
    }
}

/// The value of an option in `catena/options/route.proto`, if the service imports that file.
fn option(method: &MethodDescriptor, name: &str) -> Option<Value> {
    let pool = method.parent_pool();
    let extension = pool.get_extension_by_name(&format!("catena.options.{name}"))?;
    let options = method.options();
    let is_method_option = extension.containing_message() == options.descriptor();
    is_method_option.then(|| options.get_extension(&extension).into_owned())
}

/// The field that `body` or `response_body` of an annotation names, if it names one.
fn body_field(message: &MessageDescriptor, name: &str) -> Result<Option<FieldDescriptor>, String> {
    match (name, find(message, name)) {
        ("" | "*", _) => Ok(None),
        (_, Some(field)) => Ok(Some(field)),
        (_, None) => Err(format!("{} has no field {name:?}", message.full_name())),
    }
}

/// The field mask of a message, if it has exactly one.
fn only_field_mask(message: &MessageDescriptor) -> Option<FieldDescriptor> {
    let mut masks = message.fields().filter(|field| {
        !field.is_list() && WellKnown::of_kind(&field.kind()) == Some(WellKnown::FieldMask)
    });
    masks.next().filter(|_| masks.next().is_none())
}

/// An update mask refers to a resource in the request, and a read mask to the response or to the
/// resources in it.
fn mask_roots(input: &MessageDescriptor, output: &MessageDescriptor) -> Vec<MessageDescriptor> {
    let fields = input
        .fields()
        .chain(output.fields())
        .filter(|field| !field.is_map());
    let nested = fields.filter_map(|field| field.kind().as_message().cloned());
    let roots = nested.chain([output.clone(), input.clone()]);
    roots.filter(|root| WellKnown::of(root).is_none()).collect()
}
