//! [`Schemas`]: JSON Schemas of protobuf messages, in protobuf's JSON format.

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use catena_app::module::rest::schema::{list_of, map_of, text};

/// Collects the messages that schemas refer to. Each is described once, so it can contain itself.
#[derive(Default)]
pub(super) struct Schemas {
    referenced: Vec<MessageDescriptor>,
}

impl Schemas {
    pub(super) fn message(&mut self, message: &MessageDescriptor) -> Value {
        match message.full_name().strip_prefix("google.protobuf.") {
            Some("Timestamp") => json!({"type": "string", "format": "date-time"}),
            Some("Duration" | "FieldMask") => text(),
            Some("Any" | "Empty" | "Struct") => json!({"type": "object"}),
            Some("ListValue") => list_of(json!({})),
            Some("Value") => json!({}),
            // A wrapper, such as `Int32Value`, has the form of its only field.
            Some(name) if name.ends_with("Value") && message.fields().len() == 1 => message
                .fields()
                .map(|field| self.field(&field))
                .next()
                .unwrap_or_default(),
            Some(_) | None => {
                self.referenced.push(message.clone());
                json!({"$ref": format!("#/components/schemas/{}", schema_name(message))})
            }
        }
    }

    pub(super) fn field(&mut self, field: &FieldDescriptor) -> Value {
        let with_format = |kind: &str, format: &str| json!({"type": kind, "format": format});
        let value = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                return map_of(self.field(&entry.map_entry_value_field()));
            }
            Kind::Message(message) => self.message(&message),
            Kind::Enum(values) if values.full_name() == "google.protobuf.NullValue" => {
                json!({"type": "null"})
            }
            Kind::Enum(values) => {
                let names: Vec<_> = values.values().map(|value| json!(value.name())).collect();
                json!({"type": "string", "enum": names})
            }
            Kind::Bool => json!({"type": "boolean"}),
            Kind::String => text(),
            Kind::Bytes => with_format("string", "byte"),
            Kind::Float | Kind::Double => json!({"type": "number"}),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => with_format("integer", "int32"),
            Kind::Uint32 | Kind::Fixed32 => {
                json!({"type": "integer", "minimum": 0, "maximum": u32::MAX})
            }
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => with_format("string", "int64"),
            Kind::Uint64 | Kind::Fixed64 => with_format("string", "uint64"),
        };

        match field.is_list() {
            true => list_of(value),
            false => value,
        }
    }

    /// The schemas of all messages that were referred to, directly or by other messages.
    pub(super) fn finish(mut self) -> Map<String, Value> {
        let mut schemas = Map::new();
        while let Some(message) = self.referenced.pop() {
            let name = schema_name(&message);
            if schemas.contains_key(&name) {
                continue;
            }
            let file = message.parent_file();
            let properties = message.fields().map(|field| {
                let schema = described(self.field(&field), comment(&file, field.path()));
                (field.json_name().to_owned(), schema)
            });
            let schema = json!({"type": "object", "properties": Map::from_iter(properties)});
            schemas.insert(name, described(schema, comment(&file, message.path())));
        }
        schemas
    }
}

/// The name among the components. It has a dot, so it differs from the gateway's own `Error`.
fn schema_name(message: &MessageDescriptor) -> String {
    match message.package_name() {
        "" => format!(".{}", message.full_name()),
        _ => message.full_name().to_owned(),
    }
}

/// Adds a description to an object, unless it is empty.
pub(super) fn described(mut object: Value, description: String) -> Value {
    if !description.is_empty() {
        object["description"] = description.into();
    }
    object
}

/// The comment before or after the definition at `path`. Empty if the file has no source info.
pub(super) fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let mut locations = source.flat_map(|source| &source.location);
    let location = locations.find(|location| location.path == path);
    let comment = location.and_then(|at| {
        at.leading_comments
            .as_ref()
            .or(at.trailing_comments.as_ref())
    });
    let lines = comment.map_or("", |comment| comment.trim()).lines();
    with_json_names(&lines.map(str::trim).collect::<Vec<_>>().join("\n"), file)
}

/// Comments name fields as the `.proto` file does, such as `next_cursor`. In JSON, it is `nextCursor`.
fn with_json_names(comment: &str, file: &FileDescriptor) -> String {
    let json_name = |name: &str| {
        let field = file.messages().find_map(|it| it.get_field_by_name(name))?;
        Some(field.json_name().to_owned())
    };
    // Every second part is code.
    let parts = comment.split('`').enumerate().map(|(index, part)| {
        let renamed = (index % 2 == 1).then(|| json_name(part)).flatten();
        renamed.unwrap_or_else(|| part.to_owned())
    });
    Vec::from_iter(parts).join("`")
}
