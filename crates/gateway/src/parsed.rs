//! Settings that are parsed from strings.

use std::time::Duration;

use catena_middleware::{client_address::Network, path::PathPattern};
use catena_registry::ServiceName;
use serde::{
    Deserialize, Deserializer,
    de::{Error, Unexpected},
};

/// A value that can be parsed from a string.
pub(crate) trait FromText: Sized {
    /// What is expected, for errors.
    const EXPECTED: &'static str;

    fn from_text(text: &str) -> Option<Self>;
}

/// A value that was read from a string. Errors say what is expected, and do not contain the string,
/// which may be confidential.
pub(crate) struct Parsed<T>(pub(crate) T);

impl<'de, T: FromText> Deserialize<'de> for Parsed<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text: String = catena_util::de::value(from, T::EXPECTED)?;
        let parsed = T::from_text(text.trim());
        let invalid = || match catena_text::signed(&text) {
            Ok(_number) => catena_util::de::invalid(T::EXPECTED),
            Err(_) => D::Error::invalid_value(Unexpected::Str("…"), &T::EXPECTED),
        };
        parsed.map(Self).ok_or_else(invalid)
    }
}

/// One or more values: a list, or a text with commas or spaces.
pub(crate) struct ParsedList<T>(pub(crate) Vec<T>);

impl<T> Default for ParsedList<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: FromText> Deserialize<'de> for ParsedList<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let items = match serde_json::Value::deserialize(from)? {
            serde_json::Value::Array(items) => items,
            single => vec![single],
        };
        let texts: Option<Vec<_>> = items.iter().map(|item| item.as_str()).collect();
        let words = texts
            .iter()
            .flatten()
            .flat_map(|text| text.split(','))
            .flat_map(str::split_whitespace);

        match words.map(T::from_text).collect::<Option<Vec<_>>>() {
            // An empty list must not stand for all hosts or all clients.
            Some(list) if list.is_empty() => Err(catena_util::de::invalid(T::EXPECTED)),
            Some(list) => Ok(Self(list)),
            None => Err(D::Error::invalid_value(Unexpected::Str("…"), &T::EXPECTED)),
        }
    }
}

/// The error for a route as a whole, such as for settings that contradict each other.
pub(crate) fn invalid<E: Error>(expected: &str) -> E {
    E::invalid_value(Unexpected::Map, &expected)
}

impl FromText for PathPattern {
    const EXPECTED: &'static str = "a path such as /items/{id} or /files/{*rest}";

    fn from_text(text: &str) -> Option<Self> {
        Self::parse(text)
    }
}

impl FromText for Duration {
    const EXPECTED: &'static str = "a duration above 0, such as 3s";

    fn from_text(text: &str) -> Option<Self> {
        let duration = catena_text::duration(text).ok()?;
        (!duration.is_zero()).then_some(duration)
    }
}

impl FromText for ServiceName {
    const EXPECTED: &'static str = "the name of a service in the registry, such as shop";

    fn from_text(text: &str) -> Option<Self> {
        Self::lenient(text).ok()
    }
}

/// Reads a setting with one or more networks.
pub(crate) fn networks<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Network>, D::Error> {
    const EXPECTED: &str = "one or more IP addresses or networks, such as 10.0.0.0/8";
    let list = ParsedList::deserialize(from).map(|ParsedList(list)| list);
    list.map_err(|_about_allow| catena_util::de::invalid(EXPECTED))
}

impl FromText for Network {
    const EXPECTED: &'static str = "one or more IP addresses or networks, such as 10.0.0.0/8 (`allow` alone refuses all other clients)";

    fn from_text(text: &str) -> Option<Self> {
        Self::parse(text)
    }
}
