//! Translates files of Protobuf Editions to proto2 or proto3, the syntaxes that prost-reflect reads.
//!
//! An edition replaces the syntax with features, which a file or a field sets. Three of them change how
//! messages are encoded, and each has an older equivalent:
//!
//! | feature | default | equivalent |
//! |---|---|---|
//! | `field_presence` | `EXPLICIT` | `optional`; `IMPLICIT` is a plain field of proto3, `LEGACY_REQUIRED` is `required` |
//! | `repeated_field_encoding` | `PACKED` | the option `packed` |
//! | `message_encoding` | `LENGTH_PREFIXED` | `DELIMITED` is a group |
//!
//! The file is a [`DynamicMessage`], because the types of prost have no features, and would lose the
//! annotations `google.api.http`.

use std::{collections::BTreeSet, ops::RangeInclusive};

use prost_reflect::{
    DynamicMessage, Value,
    prost_types::field_descriptor_proto::{Label, Type},
};

/// The numbers of the editions 2023 and 2024, which have the same defaults for these features.
const EDITIONS: RangeInclusive<i32> = 1000..=1001;

// Values of the features in `google/protobuf/descriptor.proto`.
const IMPLICIT: i32 = 2;
const LEGACY_REQUIRED: i32 = 3;
const EXPANDED: i32 = 2;
const DELIMITED: i32 = 2;

/// The values of the features. 0 stands for the default.
#[derive(Clone, Copy, Default)]
struct Features {
    presence: i32,
    repeated_encoding: i32,
    message_encoding: i32,
}

impl Features {
    /// The features of a file or field, which inherits those that it does not set.
    fn of(self, element: &DynamicMessage) -> Self {
        let features = child(element, "options").and_then(|options| child(&options, "features"));
        let get = |name, inherited| match features.as_ref().map_or(0, |set| number(set, name)) {
            0 => inherited,
            own => own,
        };
        Self {
            presence: get("field_presence", self.presence),
            repeated_encoding: get("repeated_field_encoding", self.repeated_encoding),
            message_encoding: get("message_encoding", self.message_encoding),
        }
    }
}

/// Translates a `FileDescriptorProto` if it has an edition. Fails if its syntax or edition is unknown.
pub(crate) fn translate(file: &mut DynamicMessage) -> Result<(), &'static str> {
    match text(file, "syntax").as_str() {
        "" | "proto2" | "proto3" => return Ok(()),
        "editions" if EDITIONS.contains(&number(file, "edition")) => {}
        _ => return Err("a file is neither in proto2 or proto3, nor in the edition 2023 or 2024"),
    }

    let mut translator = Translator {
        features: Features::default().of(file),
        has_implicit_presence: false,
        has_enum_without_zero: false,
    };
    translator.scope(file);

    // Only proto3 has implicit presence, and only proto2 has enums that do not begin with 0. If a
    // file has both, responses lack the fields that have their default value.
    let syntax = match translator.has_implicit_presence && !translator.has_enum_without_zero {
        true => "proto3",
        false => "proto2",
    };
    file.set_field_by_name("syntax", Value::String(syntax.to_owned()));
    Ok(())
}

struct Translator {
    /// The features of the file.
    features: Features,
    has_implicit_presence: bool,
    has_enum_without_zero: bool,
}

impl Translator {
    /// Translates the fields in a file or a message.
    fn scope(&mut self, scope: &mut DynamicMessage) {
        for values in items(scope, "enum_type") {
            let first = items(values, "value").next();
            let first = first.and_then(|first| first.get_field_by_name("number")?.as_i32());
            self.has_enum_without_zero |= first.is_some_and(|number| number != 0);
        }

        let mut maps = BTreeSet::new();
        for list in ["message_type", "nested_type"] {
            for message in items(scope, list) {
                if is_map_entry(message) {
                    maps.insert(text(message, "name"));
                } else {
                    self.scope(message);
                }
            }
        }

        for list in ["field", "extension"] {
            for field in items(scope, list) {
                // Maps are encoded in the same way with all features.
                let type_name = text(field, "type_name");
                if !maps.contains(type_name.rsplit('.').next().unwrap_or_default()) {
                    self.field(field);
                }
            }
        }
    }

    fn field(&mut self, field: &mut DynamicMessage) {
        let features = self.features.of(field);
        if number(field, "type") == Type::Message as i32 && features.message_encoding == DELIMITED {
            field.set_field_by_name("type", Value::EnumNumber(Type::Group as i32));
        }

        if number(field, "label") == Label::Repeated as i32 {
            if let Some(Value::Message(options)) = field.get_field_by_name_mut("options") {
                let is_packed = features.repeated_encoding != EXPANDED;
                options.set_field_by_name("packed", Value::Bool(is_packed));
            }
        } else if features.presence == IMPLICIT {
            self.has_implicit_presence = true;
        } else {
            field.set_field_by_name("proto3_optional", Value::Bool(true));
            if features.presence == LEGACY_REQUIRED {
                field.set_field_by_name("label", Value::EnumNumber(Label::Required as i32));
            }
        }
    }
}

fn is_map_entry(message: &DynamicMessage) -> bool {
    let flag = |options: DynamicMessage| options.get_field_by_name("map_entry")?.as_bool();
    child(message, "options").and_then(flag) == Some(true)
}

fn items<'a>(
    message: &'a mut DynamicMessage,
    list: &str,
) -> impl Iterator<Item = &'a mut DynamicMessage> + use<'a> {
    let list = message
        .get_field_by_name_mut(list)
        .and_then(Value::as_list_mut);
    list.into_iter().flatten().filter_map(Value::as_message_mut)
}

fn child(message: &DynamicMessage, field: &str) -> Option<DynamicMessage> {
    message.get_field_by_name(field)?.as_message().cloned()
}

fn text(message: &DynamicMessage, field: &str) -> String {
    let value = message.get_field_by_name(field);
    let text = value.as_deref().and_then(Value::as_str);
    text.unwrap_or_default().to_owned()
}

/// The value of an enum.
fn number(message: &DynamicMessage, field: &str) -> i32 {
    let value = message.get_field_by_name(field);
    value.and_then(|value| value.as_enum_number()).unwrap_or(0)
}
