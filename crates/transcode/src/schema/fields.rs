//! Finds fields by name, and recognises the types that have a JSON format of their own.

use catena_middleware::extract::json::DEPTH_MAX;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// The field with a name in lowerCamelCase or as in the proto file.
pub fn find(descriptor: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let field = descriptor.get_field_by_json_name(name);
    field.or_else(|| descriptor.get_field_by_name(name))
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

    pub(crate) fn of_kind(kind: &Kind) -> Option<Self> {
        Self::of(kind.as_message()?)
    }
}
