//! [`Encoder`]: encodes protobuf's JSON format as a message.

use std::{collections::BTreeMap, fmt::Write};

use catena_middleware::{
    Language,
    error::{Error, Result},
    extract::json::Value as Json,
    validate::{VIOLATIONS_MAX, Violation},
};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint},
};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde::de::value::{self, StrDeserializer};

use super::{
    field_mask,
    parameter::{did_you_mean, text_to_json},
    scalar,
};
use crate::schema::{
    any_types::TypeResolver,
    fields::{WellKnown, find, is_null_value, similar},
};

/// The capacity of the buffer at the start. Most messages are smaller.
const BYTES_EXPECTED: usize = 128;

type Object = BTreeMap<String, Json>;

/// Encodes JSON, and collects the violations of invalid fields.
///
/// Private methods return `None` if the JSON does not have the expected type. The method for the
/// field then adds the violation.
pub(super) struct Encoder<'a, 'b> {
    /// Otherwise, unknown fields are ignored.
    pub(super) refuses_unknown_fields: bool,
    /// Whether types such as `Timestamp` can also be objects, as their Go structs are.
    pub(super) reads_go_structs: bool,
    out: Vec<u8>,
    /// The name of the current value in errors, such as `items[1].name`.
    path: String,
    violations: Vec<Violation>,
    types: &'a mut TypeResolver<'b>,
    mask_roots: &'a [MessageDescriptor],
}

/// What the encoder needs to know about a field or an extension.
struct Field {
    number: u32,
    kind: Kind,
    is_list: bool,
    is_map: bool,
    is_packed: bool,
    is_group: bool,
}

/// The descriptors of fields and of extensions have the same methods, but no common trait.
macro_rules! field {
    ($descriptor:expr) => {
        Field {
            number: $descriptor.number(),
            kind: $descriptor.kind(),
            is_list: $descriptor.is_list(),
            is_map: $descriptor.is_map(),
            is_packed: $descriptor.is_packed(),
            is_group: $descriptor.is_group(),
        }
    };
}

/// The field of which an unknown name is another spelling, if its value would be lost. An object can
/// have both `id` and `_id`, and `null` is no value.
fn misspelt_field(
    message: &MessageDescriptor,
    name: &str,
    values: &Object,
) -> Option<FieldDescriptor> {
    let is_given = |name: &str| values.get(name).is_some_and(|value| *value != Json::Null);
    let field = similar(message, name).next()?;
    let is_lost = is_given(name) && !is_given(field.name()) && !is_given(field.json_name());
    is_lost.then_some(field)
}

impl<'a, 'b> Encoder<'a, 'b> {
    pub(super) fn new(
        types: &'a mut TypeResolver<'b>,
        mask_roots: &'a [MessageDescriptor],
    ) -> Self {
        Self {
            refuses_unknown_fields: false,
            reads_go_structs: false,
            out: Vec::with_capacity(BYTES_EXPECTED),
            path: String::new(),
            violations: Vec::new(),
            types,
            mask_roots,
        }
    }

    /// Appends the fields of a message. Errors name them relative to the current path.
    pub(super) fn message(&mut self, message: &MessageDescriptor, json: &Json) {
        if self.content(message, json).is_none() {
            self.wrong_type(message.full_name());
        }
    }

    /// Appends a field of the message that `parents` lead to. `name` is its name in errors, and
    /// `json` is `None` for a value that is invalid for every type.
    pub(super) fn parameter(
        &mut self,
        parents: &[FieldDescriptor],
        field: &FieldDescriptor,
        name: &str,
        json: Option<&Json>,
    ) {
        if let Some((parent, inner)) = parents.split_first() {
            let start = self.begin(parent.number(), parent.is_group());
            self.parameter(inner, field, name, json);
            return self.end(parent.number(), parent.is_group(), start);
        }
        let outer = self.enter(name);
        match json {
            Some(json) => self.field(&field!(field), json),
            None => self.wrong_type(&field!(field).type_name()),
        }
        self.path.truncate(outer);
    }

    /// Appends an encoded message, as a field or as the fields of the whole message.
    pub(super) fn encoded(&mut self, field: Option<&FieldDescriptor>, message: &impl Message) {
        let start = field.map(|field| (field, self.begin(field.number(), field.is_group())));
        message.encode_raw(&mut self.out);
        if let Some((field, start)) = start {
            self.end(field.number(), field.is_group(), start);
        }
    }

    /// Adds a violation if a method that reads no body has got one with fields.
    pub(super) fn refuse_body(&mut self, body: &[u8]) {
        if !body
            .iter()
            .all(|byte| byte.is_ascii_whitespace() || b"{}".contains(byte))
        {
            self.violate("unknown", "必须为空", "must be empty");
        }
    }

    /// Returns the message, or fails with all violations.
    pub(super) fn finish(self) -> Result<Vec<u8>> {
        match self.violations.is_empty() {
            true => Ok(self.out),
            false => Err(Error::invalid(self.violations)),
        }
    }

    fn content(&mut self, message: &MessageDescriptor, json: &Json) -> Option<()> {
        match (WellKnown::of(message), json) {
            (None, Json::Object(values)) => self.fields(message, values),
            (Some(kind), Json::Object(values))
                if self.reads_go_structs
                    && !kind.has_go_methods()
                    && !values.contains_key("@type") =>
            {
                self.fields(message, values)
            }
            (Some(WellKnown::Any), Json::Object(values)) => self.any(values)?,
            (Some(WellKnown::Duration | WellKnown::Timestamp), Json::Text(text)) => {
                let text = StrDeserializer::<value::Error>::new(text);
                self.encoded(
                    None,
                    &DynamicMessage::deserialize(message.clone(), text).ok()?,
                );
            }
            (Some(WellKnown::FieldMask), Json::Text(text)) => {
                self.encoded(None, &field_mask::parse(text, self.mask_roots));
            }
            (Some(WellKnown::Struct | WellKnown::ListValue | WellKnown::Wrapper), json) => {
                let field = message.get_field(1)?;
                self.values(&field!(field), json)?;
            }
            (Some(WellKnown::Value), json) => {
                let number = match json {
                    Json::Null => 1,
                    Json::Number(_) => 2,
                    Json::Text(_) => 3,
                    Json::Bool(_) => 4,
                    Json::Object(_) => 5,
                    Json::Array(_) => 6,
                };
                let field = message.get_field(number)?;
                self.value(&field!(field), json)?;
            }
            _ => return None,
        }
        Some(())
    }

    fn fields(&mut self, message: &MessageDescriptor, values: &Object) {
        let mut oneofs = Vec::new();
        for (name, json) in values {
            let outer = self.enter(name);
            if let Some(field) = find(message, name) {
                let oneof = field.containing_oneof().filter(|_| *json != Json::Null);
                if name != field.json_name() && values.contains_key(field.json_name()) {
                    let other = field.json_name();
                    self.violate(
                        "unique",
                        &format!("与{other}是同一个字段"),
                        &format!("is the same field as {other}"),
                    );
                } else if let Some(oneof) = oneof.as_ref().filter(|oneof| oneofs.contains(*oneof)) {
                    self.add(|path| oneof_violation(path, oneof.name()));
                } else {
                    oneofs.extend(oneof);
                    self.field(&field!(field), json);
                }
            } else if let Some(extension) = message.get_extension_by_json_name(name) {
                self.field(&field!(extension), json);
            } else if let Some(field) = misspelt_field(message, name, values) {
                let (zh, en) = did_you_mean(&field);
                self.violate("unknown", &zh, &en);
            } else if self.refuses_unknown_fields && name != "@type" {
                self.violate("unknown", "是未知字段", "is not a known field");
            }
            self.path.truncate(outer);
        }
    }

    fn field(&mut self, field: &Field, json: &Json) {
        let is_absent = *json == Json::Null && !field.can_be_null();
        if !is_absent && self.values(field, json).is_none() {
            self.wrong_type(&field.type_name());
        }
    }

    /// Appends all values of a field.
    fn values(&mut self, field: &Field, json: &Json) -> Option<()> {
        match json {
            Json::Object(entries) if field.is_map => self.entries(field, entries),
            Json::Array(values) if field.is_packed => {
                let start = self.begin(field.number, false);
                for json in values {
                    scalar::encode(&field.kind, json, &mut self.out)?;
                }
                self.end(field.number, false, start);
                Some(())
            }
            Json::Array(values) if field.is_list => self.list(field, values),
            _ if field.is_map || field.is_list => None,
            json => self.value(field, json),
        }
    }

    fn list(&mut self, field: &Field, values: &[Json]) -> Option<()> {
        let outer = self.path.len();
        for (index, json) in values.iter().enumerate() {
            // Only errors within an object have the index.
            if matches!(json, Json::Object(_)) {
                write!(self.path, "[{index}]").ok()?;
            }
            let encoded = self.value(field, json);
            self.path.truncate(outer);
            encoded?;
        }
        Some(())
    }

    fn entries(&mut self, map: &Field, entries: &Object) -> Option<()> {
        let entry = map.kind.as_message()?;
        let (key_field, value_field) = (entry.map_entry_key_field(), entry.map_entry_value_field());
        let (key_field, value_field) = (field!(key_field), field!(value_field));
        for (key, json) in entries {
            let outer = self.enter(key);
            let start = self.begin(map.number, false);
            let key = text_to_json(&key_field.kind, key);
            for (field, json) in [(&key_field, &key), (&value_field, json)] {
                if self.value(field, json).is_none() {
                    self.wrong_type(&field.type_name());
                }
            }
            self.end(map.number, false, start);
            self.path.truncate(outer);
        }
        Some(())
    }

    /// Appends one value with its key. A default value is appended too, so that it replaces an
    /// earlier value.
    fn value(&mut self, field: &Field, json: &Json) -> Option<()> {
        let Kind::Message(message) = &field.kind else {
            encode_key(field.number, field.kind.wire_type(), &mut self.out);
            return scalar::encode(&field.kind, json, &mut self.out);
        };
        let start = self.begin(field.number, field.is_group);
        self.content(message, json)?;
        self.end(field.number, field.is_group, start);
        Some(())
    }

    /// Appends the fields `type_url` and `value` of an `Any`.
    fn any(&mut self, values: &Object) -> Option<()> {
        let url = match values.get("@type") {
            Some(Json::Text(url)) => url,
            _ => return values.is_empty().then_some(()),
        };
        let Some(message) = self.types.find(url) else {
            self.violate(
                "type",
                "的 @type 是服务不认识的类型",
                "has an @type that the service does not know",
            );
            return Some(());
        };

        encode_key(1, WireType::LengthDelimited, &mut self.out);
        scalar::delimited(url.as_bytes(), &mut self.out);
        let start = self.begin(2, false);
        match WellKnown::of(&message) {
            Some(_) => self.content(&message, values.get("value")?)?,
            None => self.fields(&message, values),
        }
        self.end(2, false, start);
        Some(())
    }

    /// Begins a field with nested content. Returns the position of the content.
    fn begin(&mut self, number: u32, is_group: bool) -> usize {
        match is_group {
            true => encode_key(number, WireType::StartGroup, &mut self.out),
            false => encode_key(number, WireType::LengthDelimited, &mut self.out),
        }
        self.out.len()
    }

    /// Ends the field whose content begins at `start`.
    fn end(&mut self, number: u32, is_group: bool, start: usize) {
        if is_group {
            return encode_key(number, WireType::EndGroup, &mut self.out);
        }
        // The length is known only now, and belongs before the content.
        let end = self.out.len();
        encode_varint((end - start) as u64, &mut self.out);
        let length_bytes = self.out.len() - end;
        self.out[start..].rotate_right(length_bytes);
    }

    /// Appends a name to the path. Returns the length of the path without it.
    fn enter(&mut self, name: &str) -> usize {
        let outer = self.path.len();
        if outer > 0 {
            self.path.push('.');
        }
        self.path.push_str(name);
        outer
    }

    fn wrong_type(&mut self, name: &str) {
        self.violate(
            "type",
            &format!("的类型必须是{name}"),
            &format!("must be of type {name}"),
        );
    }

    /// Adds a violation of the current value. The texts follow the name of the value.
    fn violate(&mut self, rule: &'static str, zh: &str, en: &str) {
        self.add(|path| {
            let language = Language::current();
            let subject = match path {
                "" => language.pick("请求体", "the body"),
                path => path,
            };
            let message = language.pick(format!("{subject}{zh}"), format!("{subject} {en}"));
            Violation::new(path, rule, message)
        });
    }

    /// Creates the violation only if it is reported, because the path can be as long as the body.
    fn add(&mut self, violation: impl FnOnce(&str) -> Violation) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(violation(&self.path));
        }
    }
}

impl Field {
    /// Whether `null` is a value of the field. For other fields, it means that they are absent.
    fn can_be_null(&self) -> bool {
        let is_value = WellKnown::of_kind(&self.kind) == Some(WellKnown::Value);
        !self.is_list && (is_value || is_null_value(&self.kind))
    }

    /// The name of the type, as in the proto file.
    fn type_name(&self) -> String {
        match (self.is_map, self.is_list) {
            (true, _) => "map".to_owned(),
            (_, true) => format!("repeated {:?}", self.kind),
            _ => format!("{:?}", self.kind),
        }
    }
}

/// The violation of a field whose oneof already has a value.
pub(super) fn oneof_violation(path: &str, oneof: &str) -> Violation {
    let text = Language::current().pick(
        format!("{oneof}中只能设置一个字段"),
        format!("only one field of {oneof} can be set"),
    );
    Violation::new(path, "oneof", text)
}
