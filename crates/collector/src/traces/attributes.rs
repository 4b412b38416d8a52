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
    secrets::attributes::{HIDDEN, Secrets, names_secret},
    shorten,
};
use serde_json::Value as Json;

use super::Attributes;

const NEXT: u8 = 0xff;
const EQUALS: u8 = 0xfe;
const ITEM: u8 = 0xfd;

/// Longer keys and values are cut.
pub(super) const TEXT_BYTES_MAX: usize = 4096;

/// If the attributes need more than their room, long values are cut further, down to this size.
const TEXT_BYTES_MIN: usize = 256;

/// The room for the attributes, for the events and for the links of a span.
pub(super) const COLUMN_BYTES_MAX: usize = 32 << 10;

/// The starts of the keys that are left out last.
#[rustfmt::skip]
const PREFERRED: [&str; 10] = ["db.", "error", "exception.", "http.", "messaging.", "peer.", "rpc.", "server.", "service.", "url."];

/// The attribute of a span, an event or a log line of which parts are left out.
const CUT: &str = "catena.truncated";

/// OpenTelemetry's names for the numbers of attributes, events and links that are left out.
const DROPPED: [&str; 3] = [
    "otel.dropped_attributes_count",
    "otel.dropped_events_count",
    "otel.dropped_links_count",
];

/// Appends attributes to a column, in about `room` bytes. With `secrets`, it hides them.
pub(super) fn write(
    out: &mut Vec<u8>,
    attributes: &[KeyValue],
    secrets: Option<&mut Secrets>,
    room: usize,
) {
    write_with_dropped(out, attributes, secrets, room, [0; 3]);
}

/// Like [`write`], for a span that has lost these numbers of attributes, events and links already.
pub(super) fn write_with_dropped(
    out: &mut Vec<u8>,
    attributes: &[KeyValue],
    mut secrets: Option<&mut Secrets>,
    room: usize,
    mut dropped: [usize; 3],
) {
    let mut pairs = Vec::with_capacity(attributes.len());
    for KeyValue { key, value, .. } in attributes {
        let mut text = text(value.as_ref());
        if let Some(Cow::Owned(hidden)) = secrets.as_mut().map(|it| it.hide(key, &text)) {
            text = hidden.into();
        }
        pairs.push((cut(key, TEXT_BYTES_MIN), text));
    }

    let size =
        |(key, text): &(&str, Cow<'_, str>), text_max| key.len() + text.len().min(text_max) + 2;
    let total = |pairs: &[_], text_max| pairs.iter().map(|it| size(it, text_max)).sum::<usize>();
    let mut text_max = TEXT_BYTES_MAX;
    while text_max > TEXT_BYTES_MIN && total(&pairs, text_max) > room {
        text_max /= 2;
    }

    if total(&pairs, text_max) > room {
        // People search for short values, such as ids.
        pairs.sort_by_cached_key(|it| {
            (
                !PREFERRED.iter().any(|start| it.0.starts_with(start)),
                size(it, text_max),
            )
        });

        let mut used = 0;
        pairs.retain(|it| {
            used += size(it, text_max);
            used <= room
        });
        dropped[0] += attributes.len() - pairs.len();
    }

    for (key, text) in &pairs {
        write_pair(out, NEXT, key, &shorten(text, text_max));
    }
    for (key, count) in DROPPED.iter().zip(dropped).filter(|(_, count)| *count > 0) {
        write_pair(out, NEXT, key, &count.to_string());
    }

    if dropped != [0; 3] {
        write_pair(out, NEXT, CUT, "true");
    }
    out.push(NEXT);
}

/// Begins an event or a link, whose attributes must follow.
pub(super) fn write_item(out: &mut Vec<u8>, first: &str, second: &str) {
    write_pair(out, ITEM, first, second);
}

fn write_pair(out: &mut Vec<u8>, start: u8, key: &str, value: &str) {
    out.push(start);
    out.extend_from_slice(cut(key, TEXT_BYTES_MIN).as_bytes());
    out.push(EQUALS);
    out.extend_from_slice(shorten(value, TEXT_BYTES_MAX).as_bytes());
}

/// The bytes that a column has if it has this attribute.
pub(super) fn pattern(key: &str, value: &str) -> Vec<u8> {
    let mut pattern = Vec::new();
    write_pair(&mut pattern, NEXT, key, value);
    pattern.push(NEXT);
    pattern
}

/// The bytes before the value of this attribute.
pub(super) fn key_pattern(key: &str) -> Vec<u8> {
    let mut pattern = Vec::new();
    write_pair(&mut pattern, NEXT, key, "");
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

pub(super) fn text(value: Option<&AnyValue>) -> Cow<'_, str> {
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
    let entry = |it: &KeyValue| match json(it.value.as_ref()) {
        // Numbers are checked later, as a part of the whole text.
        value if names_secret(&it.key) && !value.is_number() => (it.key.clone(), HIDDEN.into()),
        value => (it.key.clone(), value),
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
