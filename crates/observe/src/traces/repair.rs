//! Repairs requests that the decoders refuse, so that one odd value does not lose a whole batch.
//!
//! SDKs send texts that are not UTF-8 or that were cut within a character. The JSON types of
//! opentelemetry-proto also accept less than protobuf's JSON mapping allows.

use prost::encoding::{WireType, decode_key, decode_varint};
use serde_json::{Map, Value};

/// The limit of prost.
const DEPTH_MAX: usize = 100;

/// The messages of OTLP that contain texts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    Text,
    Request,
    ResourceSpans,
    ScopeSpans,
    Scope,
    Span,
    Event,
    Link,
    Status,
    /// Also a resource.
    KeyValueList,
    KeyValue,
    Array,
    AnyValue,
}

fn field_type(message: Type, number: u32) -> Option<Type> {
    use Type::*;
    Some(match (message, number) {
        (Request, 1) => ResourceSpans,
        (ResourceSpans, 1) | (AnyValue, 6) => KeyValueList,
        (ResourceSpans, 2) => ScopeSpans,
        (ScopeSpans, 1) => Scope,
        (ScopeSpans, 2) => Span,
        (Span, 11) => Event,
        (Span, 13) => Link,
        (Span, 15) => Status,
        (KeyValueList, 1) | (Scope | Event, 3) | (Span, 9) | (Link, 4) => KeyValue,
        (KeyValue, 2) | (Array, 1) => AnyValue,
        (AnyValue, 5) => Array,
        (Scope | KeyValue | AnyValue, 1)
        | (Scope | Event | Status, 2)
        | (Span | Link, 3)
        | (Span, 5) => Text,
        _ => return None,
    })
}

/// Replaces the bytes of texts that are not UTF-8 by `?`, which keeps all lengths valid.
pub(super) fn protobuf(body: &[u8]) -> Vec<u8> {
    let mut body = body.to_vec();
    let _decoder_reports_the_error = repair_message(&mut body, Type::Request, 0);
    body
}

fn repair_message(mut bytes: &mut [u8], message: Type, depth: usize) -> Option<()> {
    while message == Type::Text
        && let Err(error) = str::from_utf8(bytes)
    {
        bytes = &mut bytes[error.valid_up_to()..];
        bytes[0] = b'?';
    }
    while message != Type::Text && !bytes.is_empty() && depth < DEPTH_MAX {
        let mut rest = &*bytes;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let length = match wire_type {
            WireType::LengthDelimited => decode_varint(&mut rest).ok()?.try_into().ok()?,
            WireType::Varint => decode_varint(&mut rest).map(|_| 0).ok()?,
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let start = bytes.len() - rest.len();
        let (value, rest) = bytes[start..].split_at_mut_checked(length)?;
        if let Some(field) = field_type(message, number) {
            repair_message(value, field, depth + 1)?;
        }
        bytes = rest;
    }
    Some(())
}

/// The request in the form that opentelemetry-proto reads.
pub(super) fn json(body: &[u8]) -> serde_json::Result<String> {
    let mut request =
        serde_json::from_str(&without_lone_surrogates(&String::from_utf8_lossy(body)))?;
    normalize("", &mut request);
    Ok(request.to_string())
}

/// Replaces an escape such as `\ud83d` that is not half of a pair.
fn without_lone_surrogates(mut text: &str) -> String {
    let unit =
        |text: &str, at| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let mut result = String::with_capacity(text.len());
    while let Some(at) = text.find('\\') {
        let (kept, skipped) = match (unit(text, at), unit(text, at + 6)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => (at + 12, 0),
            (Some(0xd800..0xe000), _) => (at, 6),
            _ => (text.ceil_char_boundary(at + 2), 0),
        };
        result += &text[..kept];
        result += if skipped > 0 { "\u{fffd}" } else { "" };
        text = &text[kept + skipped..];
    }
    result + text
}

/// Protobuf's JSON may omit an empty list, and may have `null` for a default, a text for a number,
/// and the field names of the `.proto` file.
fn normalize(key: &str, value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| normalize(key, item)),
        Value::Object(fields) => {
            let given = std::mem::take(fields)
                .into_iter()
                .filter(|field| !field.1.is_null());
            *fields =
                Map::from_iter(given.map(|(key, field)| normal_field(camel_case(&key), field)));
            let list = match key {
                "" => "resourceSpans",
                "arrayValue" | "kvlistValue" => "values",
                _ => return,
            };
            fields.entry(list).or_insert(Value::Array(Vec::new()));
        }
        _ => {}
    }
}

fn normal_field(key: String, mut value: Value) -> (String, Value) {
    // Values are stored as texts in any case.
    if key == "doubleValue" && value.is_string() {
        return ("stringValue".to_owned(), value);
    }
    normalize(&key, &mut value);
    (key, value)
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut result = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        result.extend(letters.next().map(|it| it.to_ascii_uppercase()));
        result.extend(letters);
    }
    result
}
