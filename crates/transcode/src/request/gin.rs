//! Reads forms and JSON as Gin binds them to the struct that protoc-gen-go generates.

use std::{collections::BTreeMap, mem};

use bytes::Bytes;
use catena_middleware::{
    error::Result,
    extract::{
        Multipart, form,
        json::{self, Value as Json},
        parse_pairs,
    },
};
use http::HeaderMap;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::parameter::{refusal, text_to_json};
use crate::fields::{WellKnown, find_loosely, is_same_name, similar};

/// The limit of Go's package `multipart`.
const PARTS_MAX: usize = 1000;

/// Whether a body is JSON, whatever its content type says. `ShouldBindJSON` does not read that header,
/// so the clients of such a handler can have any.
pub(crate) fn is_json(body: &[u8]) -> bool {
    body.trim_ascii_start().starts_with(b"{")
}

/// The fields in a body, if it is a form.
pub(crate) async fn form_fields(
    headers: &HeaderMap,
    body: &Bytes,
) -> Result<Option<Vec<(String, String)>>> {
    if body.is_empty() || is_json(body) {
        return Ok(None);
    }
    if let Ok(text) = form::text(headers, body) {
        return parse_pairs(text).map(Some);
    }
    let Some(boundary) = Multipart::boundary(headers) else {
        return Ok(None);
    };

    let (fields, files) = Multipart::parts(boundary, body.clone(), PARTS_MAX).await?;
    match files.iter().find(|file| !file.content.is_empty()) {
        Some(file) => Err(refusal(&file.field, "不能是文件", "cannot be a file")),
        None => Ok(Some(fields)),
    }
}

/// The JSON of a value in a query or a form. A message or a map is written as JSON there.
pub(super) fn form_value(kind: &Kind, text: &str) -> Json {
    match kind {
        Kind::String | Kind::Bytes => Json::Text(text.to_owned()),
        Kind::Message(_) if is_json(text.as_bytes()) => {
            json::parse(text.as_bytes()).unwrap_or_else(|_| Json::Text(text.to_owned()))
        }
        Kind::Message(_) => text_to_json(kind, text),
        _ if text.is_empty() => text_to_json(kind, "0"),
        _ => text_to_json(kind, text),
    }
}

/// Gives all fields in the JSON of a message the names that they have in the proto file.
pub(super) fn rename_fields(message: &MessageDescriptor, json: &mut Json) -> Result<()> {
    let Json::Object(values) = json else {
        return Ok(());
    };
    if WellKnown::of(message).is_some_and(WellKnown::has_go_methods) {
        return Ok(());
    }

    for (name, mut value) in without_oneofs(message, mem::take(values)) {
        let Some(field) = find_loosely(message, &name) else {
            if similar(message, &name).next().is_some() {
                return Err(refusal(&name, "对应多个字段", "can mean several fields"));
            }
            values.insert(name, value);
            continue;
        };

        rename_within(&field, &mut value)?;
        // Go takes the later one, but the parser does not keep the order.
        if values.insert(field.name().to_owned(), value).is_some() {
            return Err(refusal(&name, "重复", "is given twice"));
        }
    }
    Ok(())
}

/// Like [`rename_fields`], for the value of a field.
pub(super) fn rename_within(field: &FieldDescriptor, value: &mut Json) -> Result<()> {
    let Kind::Message(message) = field.kind() else {
        return Ok(());
    };
    match value {
        Json::Object(entries) if field.is_map() => {
            let field = message.map_entry_value_field();
            entries
                .values_mut()
                .try_for_each(|entry| rename_within(&field, entry))
        }
        Json::Array(items) => items
            .iter_mut()
            .try_for_each(|item| rename_fields(&message, item)),
        single => rename_fields(&message, single),
    }
}

/// A response has a oneof as `"Owner":{"Team":"a"}` or `"Owner":null`, and clients send that back.
fn without_oneofs(
    message: &MessageDescriptor,
    values: BTreeMap<String, Json>,
) -> Vec<(String, Json)> {
    let mut fields = Vec::new();
    for (name, value) in values {
        let is_oneof = message
            .oneofs()
            .any(|oneof| is_same_name(oneof.name(), &name))
            && similar(message, &name).next().is_none();
        match value {
            Json::Object(chosen) if is_oneof => fields.extend(chosen),
            Json::Null if is_oneof => {}
            value => fields.push((name, value)),
        }
    }
    fields
}
