//! [`Value`]: what the value of a key says about an instance.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

use super::state::{STATE_FIELDS, State};
use crate::layout::Unreadable;

/// The names of the field with the address, by precedence.
const ADDRESS_FIELDS: [&str; 6] = ["addr", "address", "endpoint", "url", "endpoints", "addrs"];

/// Fields that registrations have, and that discovery does not need.
const UNUSED_FIELDS: [&str; 6] = [
    "id",
    "instanceid",
    "insecure",
    "network",
    "timestamp",
    "ttl",
];

/// The syntax of a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Form {
    /// Nothing, a weight, or settings as in a query: `weight=5&state=active`.
    #[default]
    Settings,
    /// Any other text, which may be an address.
    Text,
    /// JSON with `Addr`, as etcd's package `naming` writes it.
    GrpcNaming,
    /// Any other JSON object.
    Json,
}

/// The properties in a value. A text is empty if the value does not have it.
#[derive(Debug, Default)]
pub(super) struct Value {
    pub(super) form: Form,
    /// As they are written.
    pub(super) addresses: Vec<String>,
    pub(super) service: String,
    pub(super) protocol: String,
    pub(super) version: String,
    pub(super) state: State,
    pub(super) region: Option<String>,
    pub(super) zone: Option<String>,
    pub(super) labels: BTreeMap<String, String>,
    /// The fields that registrations do not usually have, or that ordinary records have too.
    other_fields: Vec<String>,
}

impl Value {
    pub(super) fn parse(text: &str) -> Result<Self, Unreadable> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.starts_with('{') {
            return Self::of_json(serde_json::from_str(text)?);
        }

        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(Self {
                state: State::read(|name| (name == "weight").then(|| text.to_owned())),
                ..Self::default()
            });
        }
        if text.contains('=') && !text.contains("://") {
            let pairs =
                BTreeMap::from_iter(text.split('&').filter_map(|pair| pair.split_once('=')));
            return Ok(Self {
                state: State::read(|name| pairs.get(name).map(ToString::to_string)),
                ..Self::default()
            });
        }

        Ok(Self {
            form: Form::Text,
            addresses: vec![text.trim_matches('"').to_owned()],
            ..Self::default()
        })
    }

    pub(super) fn has_other_fields(&self) -> bool {
        !self.other_fields.is_empty()
    }

    /// One of the other fields that says nothing about the state.
    pub(super) fn unrelated_field(&self) -> Option<&str> {
        self.other_fields
            .iter()
            .map(String::as_str)
            .find(|name| !STATE_FIELDS.contains(name))
    }

    fn of_json(object: Map<String, Json>) -> Result<Self, Unreadable> {
        let form = if object.contains_key("Addr") {
            Form::GrpcNaming
        } else {
            Form::Json
        };
        let mut fields = Fields::new(object);
        // `Op` is 1 for a deletion.
        if fields.take_text(&["op"]).is_some_and(|op| op != "0") {
            return Err(Unreadable::new("`Op` is not 0"));
        }

        let metadata = fields.take_objects(&["metadata", "meta", "tags", "labels"]);
        let state = State::read(|name| match fields.0.get(name).or(metadata.get(name))? {
            Json::Bool(flag) => Some(flag.to_string()),
            other => text(other),
        });
        // Ordinary records have a `status` or a `state` too, so these two count as other fields.
        fields.take(&["weight", "enable", "enabled", "healthy"]);

        let mut property = |names: &[&str]| {
            let in_metadata = || names.iter().find_map(|name| text(metadata.get(*name)?));
            fields.take_text(names).or_else(in_metadata)
        };
        let protocol = property(&["protocol", "scheme"]).unwrap_or_default();
        let version = property(&["version"]).unwrap_or_default();

        // Selectors compare texts, so metadata of other types is left out.
        let labels = metadata
            .iter()
            .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));

        Ok(Self {
            form,
            protocol: protocol.to_ascii_lowercase(),
            version,
            state,
            labels: labels.collect(),
            addresses: fields.take_addresses(),
            service: fields
                .take_text(&["name", "servicename", "service"])
                .unwrap_or_default(),
            region: fields.take_text(&["region"]),
            zone: fields.take_text(&["zone"]),
            other_fields: fields
                .0
                .into_keys()
                .filter(|name| !UNUSED_FIELDS.contains(&name.as_str()))
                .collect(),
        })
    }
}

/// The fields of a JSON object that have not been read yet. Their names are in lower case, and have
/// no separators.
struct Fields(BTreeMap<String, Json>);

impl Fields {
    fn new(object: Map<String, Json>) -> Self {
        let mut fields = Self(BTreeMap::new());
        fields.extend(object);

        // go-micro and Jupiter describe the instance one level down.
        let nested = fields.take_objects(&["nodes", "metadatax"]);
        fields.extend(nested);
        fields
    }

    fn extend(&mut self, object: Map<String, Json>) {
        for (name, value) in object {
            let name = name.replace(['_', '-'], "").to_ascii_lowercase();
            self.0.insert(name, value);
        }
    }

    fn take(&mut self, names: &[&str]) -> Vec<Json> {
        names
            .iter()
            .filter_map(|name| self.0.remove(*name))
            .collect()
    }

    /// Removes these fields, and returns the first text in them.
    fn take_text(&mut self, names: &[&str]) -> Option<String> {
        self.take(names).iter().find_map(text)
    }

    /// Removes these fields, and merges their objects. Of a list, the first object counts.
    fn take_objects(&mut self, names: &[&str]) -> Map<String, Json> {
        let values = self.take(names);
        let objects = values
            .iter()
            .filter_map(|value| value.get(0).unwrap_or(value).as_object());
        objects.flat_map(Map::clone).collect()
    }

    fn take_addresses(&mut self) -> Vec<String> {
        let host = self.take_text(&["ip", "host"]);
        let port = self.take_text(&["port"]);

        let texts = |value: &Json| match value {
            Json::Array(values) => values.iter().filter_map(text).collect(),
            value => Vec::from_iter(text(value)),
        };
        let fields = self.take(&ADDRESS_FIELDS);
        let found = fields.iter().map(texts).find(|texts| !texts.is_empty());
        let addresses = found.unwrap_or_else(|| Vec::from_iter(host));

        let with_port = |address: String| match &port {
            Some(port) if address.parse::<std::net::Ipv6Addr>().is_ok() => {
                format!("[{address}]:{port}")
            }
            Some(port) if !address.contains(':') => {
                format!("{address}:{}", port.trim_start_matches(':'))
            }
            Some(_) | None => address,
        };

        let mut all = Vec::new();
        for scheme in ["grpc", "http"] {
            let address = self.take_text(&[&format!("{scheme}addr"), &format!("{scheme}address")]);
            all.extend(address.map(|address| {
                if address.contains("://") {
                    address
                } else {
                    format!("{scheme}://{address}")
                }
            }));
        }
        all.extend(addresses.into_iter().map(with_port));
        all
    }
}

/// A string that is not empty, or a number. gRPC's metadata has its values in lists.
fn text(value: &Json) -> Option<String> {
    match value {
        Json::String(text) if !text.is_empty() => Some(text.clone()),
        Json::Number(number) => Some(number.to_string()),
        Json::Array(values) => text(values.first()?),
        _ => None,
    }
}
