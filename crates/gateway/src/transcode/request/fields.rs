//! [`FieldReader`]: reads fields of messages from JSON and from text.

use std::collections::{BTreeMap, HashMap};

use catena_middleware::{
    Language,
    error::Result,
    validate::{Checker, Violation},
};
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
    prost_types::Duration,
};

use crate::extract::json::{DEPTH_MAX, Value as Json};

/// Reads fields of messages, and collects the violations of those that are invalid.
///
/// The names of fields are accepted in lowerCamelCase and as in the proto file.
#[derive(Debug, Default)]
pub(crate) struct FieldReader {
    checker: Checker,
}

impl FieldReader {
    /// Reads a message in protobuf's JSON format. Unknown fields are ignored. `path` is the name of
    /// the message in errors; it is empty for a whole body.
    pub(crate) fn message(
        &mut self,
        descriptor: &MessageDescriptor,
        json: Json,
        path: &str,
    ) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        match json {
            json if is_well_known_type(descriptor) => {
                let json = to_serde(json);
                match json.map(|json| DynamicMessage::deserialize(descriptor.clone(), json)) {
                    Some(Ok(message)) => return message,
                    Some(Err(_)) | None => self.wrong_type(path, descriptor.full_name()),
                }
            }
            Json::Object(values) => {
                for (name, json) in values {
                    if let Some(field) = find(descriptor, &name) {
                        self.field(&mut message, &field, json, &join(path, &name));
                    }
                }
            }
            _ => self.wrong_type(path, descriptor.full_name()),
        }
        message
    }

    /// Sets a field from JSON.
    pub(crate) fn field(
        &mut self,
        message: &mut DynamicMessage,
        field: &FieldDescriptor,
        json: Json,
        path: &str,
    ) {
        if let Some(oneof) = field.containing_oneof()
            && json != Json::Null
            && oneof.fields().any(|other| message.has_field(&other))
        {
            let name = oneof.name();
            let text = Language::current().pick(
                format!("{name}中只能设置一个字段"),
                format!("only one field of {name} can be set"),
            );
            self.checker.add(Violation::new(path, "oneof", text));
            return;
        }
        let kind = field.kind();
        let nested = kind
            .as_message()
            .filter(|nested| !is_well_known_type(nested));
        let value = match (nested, json) {
            (Some(entry), Json::Object(values)) if field.is_map() => {
                Value::Map(self.entries(entry, values, path))
            }
            (Some(nested), Json::Array(values)) if field.is_list() => {
                let values = values.into_iter().enumerate().map(|(index, json)| {
                    Value::Message(self.message(nested, json, &format!("{path}[{index}]")))
                });
                Value::List(values.collect())
            }
            (Some(nested), json @ Json::Object(_)) if !field.is_map() && !field.is_list() => {
                Value::Message(self.message(nested, json, path))
            }
            (_, json) => {
                self.convert(message, field, to_serde(json), path);
                return;
            }
        };
        message.set_field(field, value);
    }

    /// Reads the entries of a map. `entry` is the message that protobuf generates for them.
    fn entries(
        &mut self,
        entry: &MessageDescriptor,
        values: BTreeMap<String, Json>,
        path: &str,
    ) -> HashMap<MapKey, Value> {
        let (key_field, value_field) = (entry.map_entry_key_field(), entry.map_entry_value_field());
        let mut entries = HashMap::new();
        for (key, json) in values {
            let path = join(path, &key);
            let mut entry = DynamicMessage::new(entry.clone());
            self.convert(
                &mut entry,
                &key_field,
                Some(text_to_json(&key_field, key)),
                &path,
            );
            self.field(&mut entry, &value_field, json, &path);
            if let Some(key) = entry.get_field(&key_field).into_owned().into_map_key() {
                entries.insert(key, entry.get_field(&value_field).into_owned());
            }
        }
        entries
    }

    /// Sets the field at a path such as `filter.name` from text. A list can have several texts. The
    /// value for a key of a map is at `labels[key]`. Returns false if there is no such field.
    pub(crate) fn text(
        &mut self,
        message: &mut DynamicMessage,
        path: &str,
        texts: &[String],
    ) -> bool {
        let (names, key) = match path.strip_suffix(']').and_then(|path| path.split_once('[')) {
            Some((names, key)) => (names, Some(key)),
            None => (path, None),
        };
        let Some((field, parents)) = resolve(&message.descriptor(), names) else {
            return false;
        };
        // Some clients, such as axios, write a list as `ids[]=1&ids[]=2`.
        let key = key.filter(|key| !key.is_empty() || !field.is_list());
        let mask;
        let texts: &[String] = match key.is_none() && is_field_mask(&field) {
            true => {
                mask = [to_lower_camel_case(&texts.join(","))];
                &mask
            }
            false => texts,
        };
        let mut parent = message;
        for field in &parents {
            match parent.get_field_mut(field).as_message_mut() {
                Some(nested) => parent = nested,
                None => return false,
            }
        }
        let mut values = texts.iter().cloned().map(|text| text_to_json(&field, text));
        let json = match (key, texts) {
            (Some(key), [text]) if field.is_map() => {
                return self.map_value(parent, &field, key, text, path);
            }
            (Some(_), _) if !field.is_map() => return false,
            (None, _) if field.is_list() => Some(values.collect()),
            (None, [_]) => values.next(),
            // Several values for a key of a map, or for a field that is not repeated.
            (Some(_) | None, _) => None,
        };
        self.convert(parent, &field, json, path);
        true
    }

    /// Sets the value for a key of a map, and keeps the others.
    fn map_value(
        &mut self,
        message: &mut DynamicMessage,
        field: &FieldDescriptor,
        key: &str,
        text: &str,
        path: &str,
    ) -> bool {
        let kind = field.kind();
        let Some(entry) = kind.as_message() else {
            return false;
        };
        let value = text_to_json(&entry.map_entry_value_field(), text.to_owned());
        let json = serde_json::Value::from_iter([(key, value)]);
        let mut added = DynamicMessage::new(message.descriptor());
        self.convert(&mut added, field, Some(json), path);
        if let (Some(Value::Map(added)), Value::Map(all)) =
            (added.take_field(field), message.get_field_mut(field))
        {
            all.extend(added);
        }
        true
    }

    /// Sets a field whose JSON is not an object with the fields of a message: a scalar, a list of
    /// scalars or a well-known type. If `json` is `None`, the value is invalid for every type.
    fn convert(
        &mut self,
        message: &mut DynamicMessage,
        field: &FieldDescriptor,
        json: Option<serde_json::Value>,
        path: &str,
    ) {
        // `prost-reflect` parses only whole messages.
        let json = json.map(|json| serde_json::Value::from_iter([(field.json_name(), json)]));
        let parent = field.parent_message().clone();
        match json.map(|json| DynamicMessage::deserialize(parent, json)) {
            Some(Ok(mut converted)) => match converted.take_field(field) {
                Some(value) => message.set_field(field, value),
                // The value is null or the default.
                None => message.clear_field(field),
            },
            Some(Err(_)) | None => self.wrong_type(path, &type_name(field)),
        }
    }

    fn wrong_type(&mut self, path: &str, name: &str) {
        let language = Language::current();
        let subject = match path {
            "" => language.pick("请求体", "the body"),
            path => path,
        };
        let message = language.pick(
            format!("{subject}的类型必须是{name}"),
            format!("{subject} must be of type {name}"),
        );
        self.checker.add(Violation::new(path, "type", message));
    }

    /// Fails with all violations, if there are any.
    pub(crate) fn finish(self) -> Result<()> {
        self.checker.finish()
    }
}

/// The field with a name in lowerCamelCase or as in the proto file.
pub(crate) fn find(descriptor: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let field = descriptor.get_field_by_json_name(name);
    field.or_else(|| descriptor.get_field_by_name(name))
}

/// Finds the field at a path such as `filter.name`. Returns it and the messages that contain it.
pub(crate) fn resolve(
    descriptor: &MessageDescriptor,
    path: &str,
) -> Option<(FieldDescriptor, Vec<FieldDescriptor>)> {
    let mut parents = Vec::new();
    let mut names = path.split('.');
    let mut field = find(descriptor, names.next()?)?;
    for name in names {
        if field.is_list() || field.is_map() || parents.len() == DEPTH_MAX {
            return None;
        }
        let nested = find(field.kind().as_message()?, name)?;
        parents.push(std::mem::replace(&mut field, nested));
    }
    Some((field, parents))
}

/// Whether a message is a well-known type with a JSON format of its own, such as the text of a
/// timestamp.
pub(crate) fn is_well_known_type(descriptor: &MessageDescriptor) -> bool {
    let name = descriptor.full_name();
    name.starts_with("google.protobuf.") && name != "google.protobuf.Empty"
}

fn is_field_mask(field: &FieldDescriptor) -> bool {
    let kind = field.kind();
    let message = kind.as_message().filter(|_| !field.is_list());
    message.is_some_and(|message| message.full_name() == "google.protobuf.FieldMask")
}

/// Converts the names in a field mask, because only `item.priceLimit` is valid in JSON, and not
/// `item.price_limit`.
fn to_lower_camel_case(paths: &str) -> String {
    let mut names = paths.split('_');
    let mut converted = names.next().unwrap_or_default().to_owned();
    for name in names {
        let (first, rest) = name.split_at(usize::from(name.starts_with(|c: char| c.is_ascii())));
        converted.push_str(&first.to_ascii_uppercase());
        converted.push_str(rest);
    }
    converted
}

/// The path of a field, for errors.
fn join(path: &str, name: &str) -> String {
    match path {
        "" => name.to_owned(),
        _ => format!("{path}.{name}"),
    }
}

/// The name of a field's type, as in the proto file.
fn type_name(field: &FieldDescriptor) -> String {
    let kind = field.kind();
    match (field.is_map(), field.is_list()) {
        (true, _) => "map".to_owned(),
        (_, true) => format!("repeated {kind:?}"),
        _ => format!("{kind:?}"),
    }
}

/// The JSON of a value that is written as text, such as a query parameter. Protobuf accepts numbers
/// as strings, but neither booleans nor the numbers of enums.
fn text_to_json(field: &FieldDescriptor, text: String) -> serde_json::Value {
    let kind = field.kind();
    let is_bool = match &kind {
        Kind::Message(message) => message.full_name() == "google.protobuf.BoolValue",
        kind => *kind == Kind::Bool,
    };
    // Python writes `True`, for example.
    if is_bool && let Ok(value) = catena_text::boolean(&text) {
        return value.into();
    }
    match (&kind, text.parse::<i32>()) {
        (Kind::Enum(_), Ok(number)) => number.into(),
        (Kind::Message(message), _) if message.full_name() == "google.protobuf.Duration" => {
            in_seconds(text).into()
        }
        _ => text.into(),
    }
}

/// A time such as `1h30m` in seconds, because protobuf knows no other units.
fn in_seconds(time: String) -> String {
    if time.parse::<Duration>().is_ok() {
        return time;
    }
    let duration = catena_text::duration(&time).ok();
    let duration = duration.and_then(|duration| Duration::try_from(duration).ok());
    duration.map_or(time, |duration| duration.to_string())
}

/// Converts JSON for the library. `None` if a number is out of the range of every type.
fn to_serde(json: Json) -> Option<serde_json::Value> {
    Some(match json {
        Json::Null => serde_json::Value::Null,
        Json::Bool(value) => value.into(),
        Json::Number(text) => serde_json::from_str(&text).ok()?,
        Json::Text(text) => text.into(),
        Json::Array(values) => {
            let values = values.into_iter().map(to_serde);
            values.collect::<Option<Vec<_>>>()?.into()
        }
        Json::Object(values) => {
            let values = values.into_iter();
            let values = values.map(|(name, json)| Some((name, to_serde(json)?)));
            values.collect::<Option<serde_json::Map<_, _>>>()?.into()
        }
    })
}
