//! [`Parameter`]: a field that the query or the path sets.

use std::collections::BTreeMap;

use catena_middleware::{
    error::{Error, Result},
    extract::{
        json::{self, Value as Json},
        parse_pairs,
    },
};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, prost_types::Duration};

use super::encoder::{Encoder, oneof_violation};
use crate::fields::{WellKnown, resolve};

/// A field, and its values as text.
pub(super) struct Parameter {
    /// The name as the client has written it.
    name: String,
    /// The fields of the messages around the field, the outermost first.
    parents: Vec<FieldDescriptor>,
    field: FieldDescriptor,
    /// The key, for an entry of a map.
    key: Option<String>,
    texts: Vec<String>,
}

impl Parameter {
    /// Finds the field at a path such as `filter.name`. The value for a key of a map is at
    /// `labels[key]`. `None` if there is no such field.
    pub(super) fn new(message: &MessageDescriptor, name: String, text: String) -> Option<Self> {
        let (names, key) = match name.strip_suffix(']').and_then(|name| name.split_once('[')) {
            Some((names, key)) => (names, Some(key)),
            None => (name.as_str(), None),
        };
        let (field, parents) = resolve(message, names)?;
        let key = match key {
            // Some clients, such as axios, write a list as `ids[]=1&ids[]=2`.
            Some("") if field.is_list() => None,
            Some(_) if !field.is_map() => return None,
            key => key.map(str::to_owned),
        };

        Some(Self {
            name,
            parents,
            field,
            key,
            texts: vec![text],
        })
    }

    /// The parameters of an encoded query that `is_wanted` accepts. As in grpc-gateway, unknown
    /// parameters are ignored.
    pub(super) fn of_query(
        message: &MessageDescriptor,
        query: &str,
        is_wanted: impl Fn(&Self) -> bool,
    ) -> Result<Vec<Self>> {
        let pairs = parse_pairs(query)?.into_iter();
        let found = pairs.filter_map(|(name, text)| Self::new(message, name, text));
        let mut parameters = Vec::<Self>::new();
        let mut indexes = BTreeMap::new();
        for parameter in found.filter(is_wanted) {
            let numbers: Vec<_> = parameter.path().map(FieldDescriptor::number).collect();
            let index = *indexes
                .entry((numbers, parameter.key.clone()))
                .or_insert(parameters.len());
            match parameters.get_mut(index) {
                Some(earlier) => earlier.texts.extend(parameter.texts),
                None => parameters.push(parameter),
            }
        }

        check_oneofs(&parameters)?;
        Ok(parameters)
    }

    /// In a path, the values of a list are separated by commas.
    pub(super) fn split_list(&mut self) {
        if self.field.is_list() {
            let texts = self.texts.iter().flat_map(|text| text.split(','));
            self.texts = texts.map(str::to_owned).collect();
        }
    }

    /// The fields from the message of the request to this field.
    pub(super) fn path(&self) -> impl Iterator<Item = &FieldDescriptor> {
        self.parents.iter().chain([&self.field])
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
        for parent in &self.parents {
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

        if let (Json::Object(values), None) = (json, &self.key) {
            values.remove(self.field.json_name());
            values.remove(self.field.name());
        }
    }

    pub(super) fn encode(&self, encoder: &mut Encoder<'_, '_>) {
        let json = self.json();
        // The encoder appends the key to the name of a map.
        let name = match (&self.key, &json, self.name.split_once('[')) {
            (Some(_), Some(_), Some((map, _))) => map,
            _ => &self.name,
        };
        encoder.parameter(&self.parents, &self.field, name, json.as_ref());
    }

    /// `None` if there are several values for a key of a map, or for a field that is not repeated.
    fn json(&self) -> Option<Json> {
        let kind = self.field.kind();
        Some(match (&self.key, &self.texts[..]) {
            (Some(key), [text]) => {
                let kind = kind.as_message()?.map_entry_value_field().kind();
                Json::Object([(key.clone(), text_to_json(&kind, text))].into())
            }
            (None, texts) if self.field.is_list() => {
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
