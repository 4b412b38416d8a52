//! [`Parameter`]: a field that the query, a form or the path sets.

use std::collections::BTreeMap;

use catena_middleware::{
    Language,
    error::{Error, Result},
    extract::json::{self, Value as Json},
    validate::Violation,
};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, prost_types::Duration};

use super::{
    encoder::{Encoder, oneof_violation},
    field_path::{FieldPath, Miss},
    gin,
};
use crate::{CallRules, fields::WellKnown};

/// A field, and its values as text.
pub(super) struct Parameter {
    /// The name as the client has written it.
    name: String,
    target: FieldPath,
    texts: Vec<String>,
}

impl Parameter {
    pub(super) fn new(
        message: &MessageDescriptor,
        name: &str,
        text: String,
        follows_gin: bool,
    ) -> Result<Self, Miss> {
        Ok(Self {
            name: name.to_owned(),
            target: FieldPath::parse(message, name, follows_gin)?,
            texts: vec![text],
        })
    }

    /// The parameters of a query or a form that `is_wanted` accepts. As in grpc-gateway, a name that
    /// resembles no field is ignored: it can be a timestamp that keeps a browser from caching.
    pub(super) fn of_pairs(
        message: &MessageDescriptor,
        pairs: Vec<(String, String)>,
        rules: &CallRules,
        is_wanted: impl Fn(&Self) -> Result<bool>,
    ) -> Result<Vec<Self>> {
        let mut found = Vec::new();
        for (name, text) in pairs {
            let is_empty = text.is_empty();
            match Self::new(message, &name, text, rules.follows_gin) {
                // A form sends its empty fields too.
                Ok(parameter) if is_empty && !parameter.can_be_empty(rules) => {}
                Ok(parameter) if is_wanted(&parameter)? => found.push(parameter),
                Err(Miss::Misspelt(field)) => {
                    let (zh, en) = did_you_mean(&field);
                    return Err(refusal(&name, &zh, &en));
                }
                Err(Miss::Unreachable) if !is_empty => {
                    return Err(refusal(
                        &name,
                        "没有指明一个可由参数设置的字段",
                        "does not name one field that a parameter can set",
                    ));
                }
                Ok(_) | Err(_) => {}
            }
        }
        found.sort_by_key(|parameter| parameter.target.index);

        let mut parameters = Vec::<Self>::new();
        let mut indexes = BTreeMap::new();
        for parameter in found {
            let numbers: Vec<_> = parameter.path().map(FieldDescriptor::number).collect();
            let index = *indexes
                .entry((numbers, parameter.target.key.clone()))
                .or_insert(parameters.len());
            match parameters.get_mut(index) {
                // Gin takes the first of several values.
                Some(_) if rules.follows_gin && !parameter.target.field.is_list() => {}
                Some(earlier) => earlier.texts.extend(parameter.texts),
                None => parameters.push(parameter),
            }
        }

        check_oneofs(&parameters)?;
        Ok(parameters)
    }

    /// Whether an empty text is a value of the field. Gin reads it as 0 or `false`.
    fn can_be_empty(&self, rules: &CallRules) -> bool {
        match self.kind() {
            Kind::String | Kind::Bytes => true,
            Kind::Message(message) => matches!(
                message.full_name().strip_prefix("google.protobuf."),
                Some("StringValue" | "BytesValue" | "FieldMask" | "Value")
            ),
            _ => rules.follows_gin,
        }
    }

    /// The type of each value.
    fn kind(&self) -> Kind {
        match self.target.field.kind() {
            Kind::Message(entry) if self.target.key.is_some() => {
                entry.map_entry_value_field().kind()
            }
            kind => kind,
        }
    }

    /// The error for a parameter whose field comes from the body.
    pub(super) fn belongs_in_body(&self) -> Error {
        refusal(&self.name, "应放在请求体中", "belongs in the body")
    }

    /// Adds the field, as Gin reads it, to the JSON of the whole message, unless that has the field.
    pub(super) fn add_to(&self, mut json: &mut Json) {
        let kind = self.kind();
        let mut values = self.texts.iter().map(|text| gin::form_value(&kind, text));
        let value = if self.target.field.is_list() {
            Json::Array(values.collect())
        } else {
            values.next().unwrap_or(Json::Null)
        };

        for name in self
            .path()
            .map(FieldDescriptor::name)
            .chain(self.target.key.as_deref())
        {
            if *json == Json::Null {
                *json = Json::Object(BTreeMap::new());
            }
            let Json::Object(fields) = json else { return };
            json = fields.entry(name.to_owned()).or_insert(Json::Null);
        }
        if *json == Json::Null {
            *json = value;
        }
    }

    /// In a path, the values of a list are separated by commas.
    pub(super) fn split_list(&mut self) {
        if self.target.field.is_list() {
            let texts = self.texts.iter().flat_map(|text| text.split(','));
            self.texts = texts.map(str::to_owned).collect();
        }
    }

    /// The fields from the message of the request to this field.
    pub(super) fn path(&self) -> impl Iterator<Item = &FieldDescriptor> {
        self.target.fields()
    }

    /// Whether this is the field at a path, or a part of it.
    pub(super) fn is_within<'a>(
        &self,
        outer: impl IntoIterator<Item = &'a FieldDescriptor>,
    ) -> bool {
        let mut path = self.path();
        outer.into_iter().all(|field| path.next() == Some(field))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.texts.iter().all(String::is_empty)
    }

    /// Removes the field from the JSON of the whole message. Otherwise, lists and timestamps would
    /// be merged with the parameter.
    pub(super) fn remove_from(&self, mut json: &mut Json) {
        for parent in &self.target.parents {
            let Json::Object(values) = json else { return };
            let has_json_name = values.contains_key(parent.json_name());
            match values.get_mut(if has_json_name {
                parent.json_name()
            } else {
                parent.name()
            }) {
                Some(nested) => json = nested,
                None => return,
            }
        }

        if let (Json::Object(values), None) = (json, &self.target.key) {
            values.remove(self.target.field.json_name());
            values.remove(self.target.field.name());
        }
    }

    pub(super) fn encode(&self, encoder: &mut Encoder<'_, '_>) {
        let json = self.json();
        // The encoder appends the key to the name of a map.
        let name = match (&self.target.key, &json, self.name.split_once('[')) {
            (Some(_), Some(_), Some((map, _))) => map,
            _ => &self.name,
        };
        encoder.parameter(
            &self.target.parents,
            &self.target.field,
            name,
            json.as_ref(),
        );
    }

    /// `None` if there are several values for a key of a map, or for a field that is not repeated.
    fn json(&self) -> Option<Json> {
        let kind = self.kind();
        Some(match (&self.target.key, &self.texts[..]) {
            (Some(key), [text]) => Json::Object([(key.clone(), text_to_json(&kind, text))].into()),
            (None, texts) if self.target.field.is_list() => {
                Json::Array(texts.iter().map(|text| text_to_json(&kind, text)).collect())
            }
            (None, [text]) => text_to_json(&kind, text),
            (None, texts) if WellKnown::of_kind(&kind) == Some(WellKnown::FieldMask) => {
                Json::Text(texts.join(","))
            }
            _ => return None,
        })
    }
}

/// The texts follow the name of the parameter.
pub(super) fn refusal(name: &str, zh: &str, en: &str) -> Error {
    let message = Language::current().pick(format!("{name}{zh}"), format!("{name} {en}"));
    Error::invalid(vec![Violation::new(name, "unknown", message)])
}

/// What is wrong with a name that misspells this field, in Chinese and in English.
pub(super) fn did_you_mean(field: &FieldDescriptor) -> (String, String) {
    let field = field.name();
    (
        format!("是未知字段，是否应为{field}"),
        format!("is not a known field: did you mean {field}?"),
    )
}

/// Fails if parameters set different fields of a oneof, because only one would arrive.
fn check_oneofs(parameters: &[Parameter]) -> Result<()> {
    let mut chosen = BTreeMap::new();
    for parameter in parameters {
        for (depth, field) in parameter.path().enumerate() {
            let Some(oneof) = field.containing_oneof() else {
                continue;
            };

            let parents: Vec<_> = parameter
                .path()
                .take(depth)
                .map(FieldDescriptor::number)
                .collect();

            if *chosen
                .entry((parents, oneof.name().to_owned()))
                .or_insert(field)
                != field
            {
                return Err(Error::invalid(vec![oneof_violation(
                    &parameter.name,
                    oneof.name(),
                )]));
            }
        }
    }
    Ok(())
}

/// The JSON of a value that is written as text, such as a query parameter. Protobuf accepts numbers
/// as strings, but neither booleans nor the numbers of enums.
pub(super) fn text_to_json(kind: &Kind, text: &str) -> Json {
    let converted = match (kind, WellKnown::of_kind(kind)) {
        // Python writes `True`, for example.
        (Kind::Bool, _) => catena_text::boolean(text).ok().map(Json::Bool),
        (Kind::Enum(_), _) => text
            .parse::<i32>()
            .ok()
            .map(|_| Json::Number(text.to_owned())),
        (Kind::Message(wrapper), Some(WellKnown::Wrapper)) => wrapper
            .get_field(1)
            .map(|field| text_to_json(&field.kind(), text)),
        (_, Some(WellKnown::Duration)) => in_seconds(text).map(Json::Text),
        (_, Some(WellKnown::Struct | WellKnown::ListValue | WellKnown::Value)) => {
            json::parse(text.as_bytes()).ok()
        }
        _ => None,
    };
    converted.unwrap_or_else(|| Json::Text(text.to_owned()))
}

/// A time such as `1h30m` in seconds, because protobuf knows no other units.
fn in_seconds(time: &str) -> Option<String> {
    const NANOS_PER_SECOND: i64 = 1_000_000_000;
    let duration = time.parse().ok().or_else(|| {
        let nanos = catena_text::nanoseconds(time).ok()?;
        Some(Duration {
            seconds: nanos / NANOS_PER_SECOND,
            nanos: (nanos % NANOS_PER_SECOND) as i32,
        })
    });
    duration.as_ref().map(Duration::to_string)
}
