//! Attributes, events and links in the file.
//!
//! They are texts between bytes that UTF-8 never has, so nothing is escaped, and SQLite's `instr`
//! finds an attribute:
//!
//! ```text
//!   attributes:  FF key FE value FF key FE value FF
//!   events:      FD offset FE name attributes FD offset FE name attributes
//!   links:       FD trace FE span attributes
//! ```

use std::borrow::Cow;

use catena_telemetry::trace::otlp::common::v1::{AnyValue, KeyValue, any_value::Value};
use catena_util::{
    hex,
    secrets::{
        attributes::{HIDDEN, Secrets},
        mentions_secret,
    },
};
use serde_json::Value as Json;

use super::Attributes;

const NEXT: u8 = 0xff;
const EQUALS: u8 = 0xfe;
const ITEM: u8 = 0xfd;

/// Longer keys and values are cut.
const TEXT_BYTES_MAX: usize = 4096;

/// The attributes, the events or the links of a span end after this size.
const COLUMN_BYTES_MAX: usize = 32 << 10;

/// The attribute of a span or an event of which attributes are left out.
const CUT: &str = "catena.truncated";

/// Appends attributes to a column. With `secrets`, it hides them.
pub(super) fn write(out: &mut Vec<u8>, attributes: &[KeyValue], mut secrets: Option<&mut Secrets>) {
    for attribute in attributes {
        if out.len() > COLUMN_BYTES_MAX {
            write_pair(out, NEXT, CUT, "true");
            break;
        }
        let (key, value) = (&attribute.key, attribute.value.as_ref());
        let text = text(value);
        // Numbers such as `gen_ai.usage.input_tokens` are no secrets.
        let is_number = matches!(
            value,
            Some(AnyValue {
                value: Some(Value::IntValue(_))
            })
        );
        let replacement = match &mut secrets {
            Some(secrets) if !(is_number && key.ends_with("tokens")) => {
                secrets.replacement(key, &text)
            }
            Some(_) | None => None,
        };
        write_pair(out, NEXT, key, replacement.as_deref().unwrap_or(&text));
    }
    out.push(NEXT);
}

/// Begins an event or a link, whose attributes must follow. Returns `false` if the column is full.
pub(super) fn write_item(out: &mut Vec<u8>, first: &str, second: &str) -> bool {
    let has_room = out.len() <= COLUMN_BYTES_MAX;
    if has_room {
        write_pair(out, ITEM, first, second);
    }
    has_room
}

fn write_pair(out: &mut Vec<u8>, start: u8, key: &str, value: &str) {
    out.push(start);
    out.extend_from_slice(cut(key, TEXT_BYTES_MAX).as_bytes());
    out.push(EQUALS);
    out.extend_from_slice(cut(value, TEXT_BYTES_MAX).as_bytes());
}

/// The bytes that a column has if it has this attribute.
pub(super) fn pattern(key: &str, value: &str) -> Vec<u8> {
    let mut pattern = Vec::new();
    write_pair(&mut pattern, NEXT, key, value);
    pattern.push(NEXT);
    pattern
}

pub(super) fn read(column: &[u8]) -> Attributes {
    column.split(|it| *it == NEXT).filter_map(pair).collect()
}

/// The events or links of a column.
pub(super) fn read_items(column: &[u8]) -> Vec<(String, String, Attributes)> {
    let item = |item: &[u8]| {
        let (head, attributes) = item.split_at(item.iter().position(|it| *it == NEXT)?);
        let (first, second) = pair(head)?;
        Some((first, second, read(attributes)))
    };
    column.split(|it| *it == ITEM).filter_map(item).collect()
}

fn pair(bytes: &[u8]) -> Option<(String, String)> {
    let at = bytes.iter().position(|it| *it == EQUALS)?;
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Some((text(&bytes[..at]), text(&bytes[at + 1..])))
}

/// The value of the first of these keys that is a text.
pub(super) fn find<'a>(attributes: &'a [KeyValue], keys: &[&str]) -> Option<&'a str> {
    for key in keys {
        for attribute in attributes {
            if attribute.key == *key
                && let Some(AnyValue {
                    value: Some(Value::StringValue(text)),
                }) = &attribute.value
                && !text.is_empty()
            {
                return Some(text);
            }
        }
    }
    None
}

pub(super) fn cut(text: &str, bytes_max: usize) -> &str {
    match text.len() <= bytes_max {
        true => text,
        false => &text[..text.floor_char_boundary(bytes_max)],
    }
}

fn text(value: Option<&AnyValue>) -> Cow<'_, str> {
    match value {
        Some(AnyValue {
            value: Some(Value::StringValue(text)),
        }) => Cow::Borrowed(text),
        _ => Cow::Owned(match json(value) {
            Json::String(text) => text,
            Json::Null => String::new(),
            other => other.to_string(),
        }),
    }
}

/// The decoders limit the depth of a value.
fn json(value: Option<&AnyValue>) -> Json {
    let entry = |it: &KeyValue| match mentions_secret(&it.key) {
        true => (it.key.clone(), HIDDEN.into()),
        false => (it.key.clone(), json(it.value.as_ref())),
    };
    match value.and_then(|it| it.value.as_ref()) {
        Some(Value::StringValue(text)) => text.as_str().into(),
        Some(Value::BoolValue(value)) => (*value).into(),
        Some(Value::IntValue(number)) => (*number).into(),
        Some(Value::DoubleValue(number)) if number.is_finite() => (*number).into(),
        Some(Value::DoubleValue(number)) => number.to_string().into(),
        Some(Value::BytesValue(bytes)) => hex(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]).into(),
        Some(Value::ArrayValue(list)) => list.values.iter().map(Some).map(json).collect(),
        Some(Value::KvlistValue(map)) => Json::Object(map.values.iter().map(entry).collect()),
        Some(Value::StringValueStrindex(_)) | None => Json::Null,
    }
}
