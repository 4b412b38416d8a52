//! Creates field masks, from their text or from the fields in a body.

use catena_middleware::{
    Language,
    error::{Error, Result, reasons},
    extract::json::Value as Json,
};
use prost_reflect::{FieldDescriptor, MessageDescriptor, prost_types::FieldMask};

use crate::fields::{WellKnown, find, single_message};

/// The largest total length of the paths for a body. Each path repeats the names of the objects
/// around it, so the paths can be much longer than the body.
const PATHS_BYTES_MAX: usize = 1 << 20;

/// Reads paths that are separated by commas. Their names can be those of JSON or of the proto file.
/// `roots` are the messages that the paths can refer to.
pub(super) fn parse(text: &str, roots: &[MessageDescriptor]) -> FieldMask {
    let paths = text
        .split(',')
        .map(str::trim)
        .filter(|path| !path.is_empty());
    FieldMask {
        paths: paths.map(|path| with_proto_names(path, roots)).collect(),
    }
}

/// The names come from the descriptors if possible, because no rule converts `addressLine1` to
/// `address_line_1`, and the keys of maps must not change.
fn with_proto_names(path: &str, roots: &[MessageDescriptor]) -> String {
    let first = path.split('.').next().unwrap_or_default();
    let mut message = roots
        .iter()
        .find(|root| find(root, first).is_some())
        .cloned();

    let mut is_key = false;
    let names =
        path.split('.').map(
            |name| match message.take().and_then(|message| find(&message, name)) {
                Some(field) => {
                    is_key = field.is_map() || has_any_keys(&field);
                    message = single_message(&field).filter(|_| !is_key);
                    field.name().to_owned()
                }
                None if is_key || name.contains('_') => name.to_owned(),
                None => to_snake_case(name),
            },
        );
    names.collect::<Vec<_>>().join(".")
}

fn to_snake_case(name: &str) -> String {
    let mut converted = String::new();
    for character in name.chars() {
        if character.is_ascii_uppercase() {
            converted.push('_');
        }
        converted.push(character.to_ascii_lowercase());
    }
    converted
}

/// Whether the JSON of a field can be an object with any keys.
fn has_any_keys(field: &FieldDescriptor) -> bool {
    let kind = single_message(field).and_then(|message| WellKnown::of(&message));
    matches!(kind, Some(WellKnown::Struct | WellKnown::Value))
}

/// The paths of the values in the JSON of a field, relative to that field. Lists and maps are one
/// value.
///
/// As in grpc-gateway, a body without fields has one empty path. An empty mask would tell many
/// services to replace the whole resource.
pub(super) fn of_body(field: &FieldDescriptor, json: &Json) -> Result<FieldMask> {
    let mut collector = Collector::default();
    collector.field(field, json);
    if collector.bytes > PATHS_BYTES_MAX {
        let message = Language::current().pick(
            "请求体的字段过多，无法生成更新掩码；请在查询中提供掩码",
            "the body has too many fields for an update mask: send a mask in the query",
        );
        return Err(Error::of(&reasons::BODY_TOO_LARGE).with_message(message));
    }

    let mut paths = collector.paths;
    if paths.is_empty() {
        paths.push(String::new());
    }
    paths.sort_unstable();
    Ok(FieldMask { paths })
}

#[derive(Default)]
struct Collector {
    /// The current path, with a dot before each name.
    path: String,
    paths: Vec<String>,
    bytes: usize,
}

impl Collector {
    fn field(&mut self, field: &FieldDescriptor, json: &Json) {
        match single_message(field) {
            Some(_) if has_any_keys(field) => self.object(None, json),
            Some(message) if WellKnown::of(&message).is_none() => self.object(Some(&message), json),
            Some(_) | None => self.add_path(),
        }
    }

    /// `message` is `None` for an object with any keys.
    fn object(&mut self, message: Option<&MessageDescriptor>, json: &Json) {
        let values = match json {
            Json::Object(values) if !values.is_empty() => values,
            _ => return self.add_path(),
        };

        let outer = self.path.len();
        for (name, json) in values {
            self.path.push('.');
            match message.map(|message| find(message, name)) {
                Some(Some(field)) => {
                    self.path.push_str(field.name());
                    self.field(&field, json);
                }
                // An unknown field is not sent.
                Some(None) => {}
                None => {
                    self.path.push_str(name);
                    self.object(None, json);
                }
            }
            self.path.truncate(outer);
        }
    }

    fn add_path(&mut self) {
        self.bytes = self.bytes.saturating_add(self.path.len());
        if self.bytes <= PATHS_BYTES_MAX {
            let path = self.path.strip_prefix('.').unwrap_or_default();
            self.paths.push(path.to_owned());
        }
    }
}
