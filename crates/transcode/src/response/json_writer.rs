//! [`JsonWriter`]: writes messages in protobuf's JSON format.
//!
//! The serializer of prost-reflect is not used. It knows only the types in the pool of the message,
//! follows nested `Any` values without a limit, writes `NaN` in a wrapper as `null`, and refuses
//! valid field masks.

use std::collections::HashMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, ReflectMessage, Value, prost_types::FieldMask,
};
use serde::Serialize;

use crate::schema::{
    any_types::TypeResolver,
    fields::{WellKnown, is_null_value},
};

/// The deepest nesting of messages, also through `Any`. It is the limit of prost for one message.
const DEPTH_MAX: usize = 100;

/// Up to this number, a `double` represents every integer.
const EXACT_INTEGER_MAX: f64 = (1_u64 << 53) as f64;

/// The error says what is wrong with the message of the service.
pub(super) type Result<T = ()> = std::result::Result<T, String>;

/// Appends JSON to a buffer. As in grpc-gateway and kratos, fields with their default value are
/// present.
pub(super) struct JsonWriter<'a, 'b> {
    /// Whether to write what Go's `encoding/json` gives the generated structs; see `go_struct.rs`.
    pub(super) writes_go_structs: bool,
    pub(super) out: &'a mut Vec<u8>,
    types: &'a mut TypeResolver<'b>,
    depth: usize,
}

impl<'a, 'b> JsonWriter<'a, 'b> {
    pub(super) fn new(out: &'a mut Vec<u8>, types: &'a mut TypeResolver<'b>) -> Self {
        Self {
            out,
            types,
            depth: 0,
            writes_go_structs: false,
        }
    }

    pub(super) fn message(&mut self, message: &DynamicMessage) -> Result {
        if self.depth == DEPTH_MAX {
            return Err(format!(
                "messages are nested more than {DEPTH_MAX} levels deep"
            ));
        }

        self.depth += 1;
        match WellKnown::of(&message.descriptor()) {
            kind if self.writes_go_structs && !kind.is_some_and(WellKnown::has_go_methods) => {
                self.go_struct(message)?
            }
            Some(kind) => self.well_known(kind, message)?,
            None => {
                self.out.push(b'{');
                self.fields(message)?;
                self.close(b'}');
            }
        }

        self.depth -= 1;
        Ok(())
    }

    /// Writes the value of a field; `null` if it is absent.
    pub(super) fn field(&mut self, message: &DynamicMessage, field: &FieldDescriptor) -> Result {
        match is_absent(message, field) {
            true => self.json(&()),
            false => self.value(&message.get_field(field), &field.kind()),
        }
    }

    /// Writes an `Any` with these fields.
    pub(super) fn any(&mut self, url: &str, value: Bytes) -> Result {
        self.out.push(b'{');
        if !url.is_empty() || !value.is_empty() {
            let descriptor = self.types.find(url);
            let descriptor = descriptor
                .ok_or_else(|| format!("the service does not describe the type {url:?}"))?;
            let has_value = WellKnown::of(&descriptor).is_some()
                || descriptor.full_name() == "google.protobuf.Empty";
            let message =
                DynamicMessage::decode(descriptor, value).map_err(|error| error.to_string())?;
            self.key("@type")?;
            self.json(url)?;
            self.out.push(b',');

            if has_value {
                self.key("value")?;
                self.message(&message)?;
            } else {
                self.fields(&message)?;
            }
        }

        self.close(b'}');
        Ok(())
    }

    /// Writes the fields, each with a comma after it.
    fn fields(&mut self, message: &DynamicMessage) -> Result {
        for field in message.descriptor().fields() {
            if !is_absent(message, &field) {
                self.entry(field.json_name(), &message.get_field(&field), &field.kind())?;
            }
        }
        for (extension, value) in message.extensions() {
            self.entry(extension.json_name(), value, &extension.kind())?;
        }
        Ok(())
    }

    fn well_known(&mut self, kind: WellKnown, message: &DynamicMessage) -> Result {
        let malformed = || format!("{} is malformed", message.descriptor().full_name());
        let field = |number| message.get_field_by_number(number).ok_or_else(malformed);
        match kind {
            WellKnown::Any => match (&*field(1)?, &*field(2)?) {
                (Value::String(url), Value::Bytes(value)) => self.any(url, value.clone()),
                _ => Err(malformed()),
            },
            WellKnown::Duration | WellKnown::Timestamp => self.json(message),
            WellKnown::FieldMask => {
                let mask: FieldMask = message.transcode_to().map_err(|_error| malformed())?;
                let paths = mask.paths.iter().map(|path| to_json_path(path));
                self.json(paths.collect::<Vec<_>>().join(",").as_str())
            }
            WellKnown::ListValue | WellKnown::Struct | WellKnown::Wrapper => {
                let only = message.descriptor().get_field(1).ok_or_else(malformed)?;
                self.field(message, &only)
            }
            WellKnown::Value => match message.fields().next() {
                // `1` must not return as `1.0`, which typed clients refuse as an integer.
                Some((_, &Value::F64(number))) if is_integer(number) => self.json(&(number as i64)),
                Some((field, value)) => self.value(value, &field.kind()),
                None => self.json(&()),
            },
        }
    }

    fn value(&mut self, value: &Value, kind: &Kind) -> Result {
        match value {
            Value::Bool(value) => self.json(value),
            Value::I32(value) => self.json(value),
            Value::U32(value) => self.json(value),
            Value::I64(value) if self.writes_go_structs => self.json(value),
            Value::U64(value) if self.writes_go_structs => self.json(value),
            Value::F32(value) if self.writes_go_structs => self.go_float(*value),
            Value::F64(value) if self.writes_go_structs => self.go_float(*value),
            Value::I64(value) => self.quoted(value),
            Value::U64(value) => self.quoted(value),
            Value::F32(value) if value.is_finite() => self.json(value),
            Value::F64(value) if value.is_finite() => self.json(value),
            Value::F32(value) => self.json(not_finite((*value).into())),
            Value::F64(value) => self.json(not_finite(*value)),
            Value::String(value) => self.json(value.as_str()),
            Value::Bytes(value) => self.json(BASE64_STANDARD.encode(value).as_str()),
            Value::EnumNumber(_) if is_null_value(kind) => self.json(&()),
            Value::EnumNumber(number) if self.writes_go_structs => self.json(number),
            Value::EnumNumber(number) => {
                match kind.as_enum().and_then(|all| all.get_value(*number)) {
                    Some(known) => self.json(known.name()),
                    None => self.json(number),
                }
            }
            Value::Message(message) => self.message(message),
            Value::List(values) => {
                self.out.push(b'[');
                for value in values {
                    self.value(value, kind)?;
                    self.out.push(b',');
                }
                self.close(b']');
                Ok(())
            }
            Value::Map(entries) => self.map(entries, kind),
        }
    }

    /// Writes the entries in the order of their keys, so that equal messages have equal JSON.
    fn map(&mut self, entries: &HashMap<MapKey, Value>, entry: &Kind) -> Result {
        let entry = entry.as_message().ok_or("a map is malformed")?;
        let kind = entry.map_entry_value_field().kind();
        let mut entries: Vec<_> = entries.iter().collect();
        entries.sort_unstable_by_key(|(key, _)| *key);
        self.out.push(b'{');

        for (key, value) in entries {
            let key = match key {
                MapKey::String(key) => key,
                MapKey::Bool(key) => &key.to_string(),
                MapKey::I32(key) => &key.to_string(),
                MapKey::I64(key) => &key.to_string(),
                MapKey::U32(key) => &key.to_string(),
                MapKey::U64(key) => &key.to_string(),
            };
            self.entry(key, value, &kind)?;
        }

        self.close(b'}');
        Ok(())
    }

    pub(super) fn entry(&mut self, key: &str, value: &Value, kind: &Kind) -> Result {
        self.key(key)?;
        self.value(value, kind)?;
        self.out.push(b',');
        Ok(())
    }

    pub(super) fn key(&mut self, key: &str) -> Result {
        self.json(key)?;
        self.out.push(b':');
        Ok(())
    }

    /// Writes a bracket in place of the comma after the last item.
    pub(super) fn close(&mut self, bracket: u8) {
        self.out.pop_if(|last| *last == b',');
        self.out.push(bracket);
    }

    /// Writes a number as a string, because JavaScript would round 64-bit integers.
    fn quoted(&mut self, number: &impl Serialize) -> Result {
        self.out.push(b'"');
        self.json(number)?;
        self.out.push(b'"');
        Ok(())
    }

    pub(super) fn json(&mut self, value: &(impl Serialize + ?Sized)) -> Result {
        serde_json::to_writer(&mut *self.out, value).map_err(|error| error.to_string())
    }
}

fn is_absent(message: &DynamicMessage, field: &FieldDescriptor) -> bool {
    field.supports_presence() && !message.has_field(field)
}

/// Whether the conversion to an integer keeps the value. It does not keep the sign of `-0`.
fn is_integer(number: f64) -> bool {
    number.abs() <= EXACT_INTEGER_MAX && (number as i64 as f64).to_bits() == number.to_bits()
}

fn not_finite(number: f64) -> &'static str {
    match number {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

/// The path of a field mask in lowerCamelCase. A path such as `address_line_1`, which could not be
/// converted back, is unchanged.
fn to_json_path(path: &str) -> String {
    let mut words = path.split('_');
    let mut converted = words.next().unwrap_or_default().to_owned();
    for word in words {
        if !word.starts_with(|first: char| first.is_ascii_lowercase()) {
            return path.to_owned();
        }
        converted.push_str(&word[..1].to_ascii_uppercase());
        converted.push_str(&word[1..]);
    }
    match path.contains(|character: char| character.is_ascii_uppercase()) {
        true => path.to_owned(),
        false => converted,
    }
}
