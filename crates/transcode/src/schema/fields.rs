//! Finds fields by name, and recognises the types that have a JSON format of their own.

use catena_middleware::extract::json::DEPTH_MAX;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// The field with a name in lowerCamelCase or as in the proto file.
pub fn find(descriptor: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let field = descriptor.get_field_by_json_name(name);
    field.or_else(|| descriptor.get_field_by_name(name))
}

/// Like [`find`], but also in another letter case or with other underscores, if only one field fits.
pub(crate) fn find_loosely(descriptor: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    find(descriptor, name).or_else(|| only(similar(descriptor, name)))
}

/// The fields of which `name` is a spelling.
pub(crate) fn similar(
    descriptor: &MessageDescriptor,
    name: &str,
) -> impl Iterator<Item = FieldDescriptor> {
    descriptor.fields().filter(move |field| {
        is_same_name(field.name(), name) || is_same_name(field.json_name(), name)
    })
}

/// Whether two names differ at most in letter case and separators.
pub(crate) fn is_same_name(first: &str, second: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes()
            .filter(|byte| !b"_-".contains(byte))
            .map(|byte| byte.to_ascii_lowercase())
    }
    letters(first).eq(letters(second))
}

/// The item, if there is exactly one.
pub(crate) fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

/// Finds the field at a path such as `filter.name`. Returns it and the messages that contain it.
pub fn resolve(
    descriptor: &MessageDescriptor,
    path: &str,
) -> Option<(FieldDescriptor, Vec<FieldDescriptor>)> {
    let mut parents = Vec::new();
    let mut names = path.split('.');
    let mut field = find(descriptor, names.next()?)?;
    for name in names {
        if parents.len() == DEPTH_MAX {
            return None;
        }
        let nested = find(&single_message(&field)?, name)?;
        parents.push(std::mem::replace(&mut field, nested));
    }
    Some((field, parents))
}

/// The type of a field that has one message. `None` for scalars, lists and maps.
pub(crate) fn single_message(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    match field.kind() {
        Kind::Message(message) if !field.is_list() && !field.is_map() => Some(message),
        _ => None,
    }
}

/// Whether a type is the enum whose only value is `null` in JSON.
pub(crate) fn is_null_value(kind: &Kind) -> bool {
    matches!(kind, Kind::Enum(values) if values.full_name() == "google.protobuf.NullValue")
}

/// Whether a message has a JSON format of its own, such as the text of a timestamp.
pub fn is_well_known_type(descriptor: &MessageDescriptor) -> bool {
    WellKnown::of(descriptor).is_some()
}

/// The messages of `google.protobuf` that have a JSON format of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    ListValue,
    Struct,
    Timestamp,
    Value,
    /// `Int64Value`, `StringValue` and the other messages around one scalar.
    Wrapper,
}

impl WellKnown {
    pub(crate) fn of(message: &MessageDescriptor) -> Option<Self> {
        Some(
            match message.full_name().strip_prefix("google.protobuf.")? {
                "Any" => Self::Any,
                "Duration" => Self::Duration,
                "FieldMask" => Self::FieldMask,
                "ListValue" => Self::ListValue,
                "Struct" => Self::Struct,
                "Timestamp" => Self::Timestamp,
                "Value" => Self::Value,
                "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value"
                | "Int64Value" | "StringValue" | "UInt32Value" | "UInt64Value" => Self::Wrapper,
                _ => return None,
            },
        )
    }

    /// Whether its Go struct has methods for JSON. `encoding/json` treats the others like any struct.
    pub(crate) fn has_go_methods(self) -> bool {
        matches!(self, Self::ListValue | Self::Struct | Self::Value)
    }

    pub(crate) fn of_kind(kind: &Kind) -> Option<Self> {
        Self::of(kind.as_message()?)
    }
}
