//! Writes a message as Go's `encoding/json` writes the struct that protoc-gen-go generates for it.
//!
//! | in the struct | in JSON |
//! |---|---|
//! | `` UserId int64 `json:"user_id,omitempty"` `` | `"user_id":7`, and nothing for 0 |
//! | `Owner isTask_Owner`, for a oneof | `"Owner":{"TeamName":"a"}` or `"Owner":null` |

use std::fmt::Display;

use prost_reflect::{DynamicMessage, OneofDescriptor, ReflectMessage};
use serde::Serialize;

use super::json_writer::{JsonWriter, Result};

impl JsonWriter<'_, '_> {
    pub(super) fn go_struct(&mut self, message: &DynamicMessage) -> Result {
        self.out.push(b'{');
        for (field, value) in message.fields() {
            let is_in_oneof = field
                .containing_oneof()
                .is_some_and(|oneof| !oneof.is_synthetic());
            // An optional field is a pointer, which is written even if its value is 0. Bytes are no pointer.
            let is_empty = value.as_bytes().is_some_and(|bytes| bytes.is_empty());
            if !is_in_oneof && !is_empty {
                self.entry(field.name(), value, &field.kind())?;
            }
        }

        for oneof in message
            .descriptor()
            .oneofs()
            .filter(|oneof| !oneof.is_synthetic())
        {
            self.key(&go_name(oneof.name()))?;
            self.go_oneof(message, &oneof)?;
            self.out.push(b',');
        }
        self.close(b'}');
        Ok(())
    }

    fn go_oneof(&mut self, message: &DynamicMessage, oneof: &OneofDescriptor) -> Result {
        let Some(field) = oneof.fields().find(|field| message.has_field(field)) else {
            return self.json(&());
        };
        self.out.push(b'{');
        self.entry(
            &go_name(field.name()),
            &message.get_field(&field),
            &field.kind(),
        )?;
        self.close(b'}');
        Ok(())
    }

    /// Go writes `1` for 1.0, and an exponent only for very large and very small numbers.
    pub(super) fn go_float(
        &mut self,
        number: impl Into<f64> + Copy + Display + Serialize,
    ) -> Result {
        let size = number.into().abs();
        if !size.is_finite() {
            return Err(format!("Go's JSON has no number {number}"));
        }
        if size != 0.0 && !(1e-6..1e21).contains(&size) {
            return self.json(&number);
        }
        self.out.extend_from_slice(number.to_string().as_bytes());
        Ok(())
    }
}

/// protoc-gen-go keeps these names for methods, and appends `_` to a field that would have one.
const METHOD_NAMES: [&str; 8] = [
    "Descriptor",
    "ExtensionMap",
    "ExtensionRangeArray",
    "Marshal",
    "ProtoMessage",
    "Reset",
    "String",
    "Unmarshal",
];

/// The name of a field in Go: `team_name` becomes `TeamName`, and `line_1` becomes `Line_1`.
fn go_name(name: &str) -> String {
    let mut converted = String::new();
    let mut begins_word = true;
    let mut characters = name.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '_' if converted.is_empty() => converted.push('X'),
            '_' if characters.peek().is_some_and(char::is_ascii_lowercase) => {}
            _ if begins_word => converted.push(character.to_ascii_uppercase()),
            _ => converted.push(character),
        }
        begins_word = character == '_' || character.is_ascii_digit();
    }
    if METHOD_NAMES.contains(&converted.as_str()) {
        converted.push('_');
    }
    converted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_protoc_gen_go() {
        for (name, expected) in [
            ("team_name", "TeamName"),
            ("line_1", "Line_1"),
            ("string", "String_"),
            ("proto_message", "ProtoMessage_"),
            ("string_value", "StringValue"),
        ] {
            assert_eq!(go_name(name), expected);
        }
    }
}
