//! Deserializing values of the tree into types.
//!
//! This differs from serde_json's deserializer in these ways:
//!
//! - Values from the environment, flags and properties are always strings, so a string is accepted
//!   where a number or a boolean is expected. Where serde accepts any type, as for untagged enums
//!   and flattened structs, a string stays a string.
//! - A whole number below 2^53 is an integer in every form, such as `8e9` and `80.0`.
//! - An integer or a boolean is accepted where a string is expected. A number with a fraction is
//!   not, because the tree does not know whether the version was `1.1` or `1.10`.
//! - A single value is accepted where a list is expected. As in flags, commas separate the items
//!   of a string.
//! - `null` is an empty map where a map is expected, because YAML reads a key without entries as
//!   `null`. It is not an empty list: an empty list of scopes, for example, would allow everything.
//! - Errors name the path and the expected type. They do not quote the value, which may be
//!   confidential.

use std::borrow::Cow;

use serde::{
    Deserializer,
    de::{
        DeserializeOwned, DeserializeSeed, EnumAccess, Expected, IntoDeserializer, MapAccess,
        SeqAccess, VariantAccess, Visitor,
        value::{MapDeserializer, SeqDeserializer, StrDeserializer},
    },
    forward_to_deserialize_any,
};
use serde_json::{Map, Value};

use super::deserialize_error::DeserializeError;
use crate::{Error, Result, tree};

/// Deserializes the value at a path.
///
/// If there is no value, `T` is deserialized from `null`, which works for an `Option`, and then
/// from an empty map, which works for a type whose keys all have defaults.
pub(crate) fn get<T: DeserializeOwned>(tree: &Value, path: &str) -> Result<T> {
    get_merged(tree, path, &|_| false)
}

/// Whether a map of the tree has entries of several documents.
type IsMerged<'a> = &'a dyn Fn(&Value) -> bool;

/// Like [`get`], for a tree that is merged from several documents.
pub(crate) fn get_merged<T: DeserializeOwned>(
    tree: &Value,
    path: &str,
    is_merged: IsMerged<'_>,
) -> Result<T> {
    let read = |value: &Value| T::deserialize(ValueDeserializer::new(value, is_merged));
    let found = tree::lookup(tree, path);
    let error = match read(found.unwrap_or(&Value::Null)) {
        Ok(value) => return Ok(value),
        Err(error) => error.into_error(path),
    };
    if found.is_some_and(|value| !value.is_null()) {
        return Err(error);
    }
    let empty = read(&Value::Object(Map::new()));
    empty.map_err(|_required| match found {
        Some(_null) => error,
        None => missing(tree, path),
    })
}

/// The error for a path without a value. A value above it may have replaced the map that had it.
fn missing(tree: &Value, path: &str) -> Error {
    let nearest = tree::ancestors(path).find_map(|above| Some((above, tree::lookup(tree, above)?)));
    match nearest.filter(|(_, value)| !value.is_object() && !value.is_array()) {
        Some((above, value)) => {
            DeserializeError::wrong_type("a map", tree::kind(value)).into_error(above)
        }
        None => Error::Missing {
            path: path.to_owned(),
        },
    }
}

/// Deserializes a JSON value.
#[derive(Clone, Copy)]
struct ValueDeserializer<'a> {
    value: &'a Value,
    is_merged: IsMerged<'a>,
    /// Whether the value already stands for a list. A recursive type would wrap it without end.
    is_only_item: bool,
}

impl<'a> ValueDeserializer<'a> {
    fn new(value: &'a Value, is_merged: IsMerged<'a>) -> Self {
        Self {
            value,
            is_merged,
            is_only_item: false,
        }
    }

    /// The text to parse as a number: a string, or a number that is no integer in JSON.
    fn number_text(self) -> Option<Cow<'a, str>> {
        match self.value {
            Value::String(text) => Some(Cow::Borrowed(catena_text::trim(text))),
            Value::Number(number) if number.is_f64() => Some(Cow::Owned(number.to_string())),
            _ => None,
        }
    }
}

/// Parses a number that may have a fraction. Whole numbers can have every form of an integer, such
/// as `1_000`.
pub(crate) fn parse_float(text: &str) -> Result<f64, catena_text::ValueError> {
    let text = catena_text::trim(text);
    let whole = |_error| catena_text::signed(text).map(|number| number as f64);
    text.parse::<f64>().or_else(whole)
}

/// Implements the methods for numbers, which may be written as strings.
macro_rules! numbers {
    () => {
        numbers! {
            deserialize_i8 visit_i64 catena_text::signed,
            deserialize_i16 visit_i64 catena_text::signed,
            deserialize_i32 visit_i64 catena_text::signed,
            deserialize_i64 visit_i64 catena_text::signed,
            deserialize_i128 visit_i128 str::parse::<i128>,
            deserialize_u8 visit_u64 catena_text::unsigned,
            deserialize_u16 visit_u64 catena_text::unsigned,
            deserialize_u32 visit_u64 catena_text::unsigned,
            deserialize_u64 visit_u64 catena_text::unsigned,
            deserialize_u128 visit_u128 str::parse::<u128>,
            deserialize_f32 visit_f64 parse_float,
            deserialize_f64 visit_f64 parse_float,
        }
    };
    ($($method:ident $visit:ident $parse:expr,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
            if let Some(text) = self.number_text()
                && let Ok(number) = $parse(&text)
            {
                return visitor.$visit(number);
            }
            self.deserialize_any(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for ValueDeserializer<'de> {
    type Error = DeserializeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(flag) => visitor.visit_bool(*flag),
            Value::Number(number) => match (number.as_u64(), number.as_i64()) {
                (Some(number), _) => visitor.visit_u64(number),
                (None, Some(number)) => visitor.visit_i64(number),
                (None, None) => visitor.visit_f64(number.as_f64().unwrap_or(f64::NAN)),
            },
            Value::String(text) => {
                // The visitor knows the expected form, such as "IP address", but its error may not.
                let expected = (&visitor as &dyn Expected).to_string();
                let visited = visitor.visit_borrowed_str(text);
                visited.map_err(|error: DeserializeError| error.or_expected(expected))
            }
            Value::Array(list) => {
                visitor.visit_seq(ListItems(list.iter().enumerate(), self.is_merged))
            }
            Value::Object(map) => visitor.visit_map(MapEntries {
                entries: map.iter(),
                next: None,
                is_merged: self.is_merged,
            }),
        }
    }

    numbers! {}

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        let flag = match self.value {
            Value::String(text) => catena_text::boolean(text).ok(),
            Value::Number(number) => catena_text::boolean(&number.to_string()).ok(),
            _ => None,
        };
        match flag {
            Some(flag) => visitor.visit_bool(flag),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        // Another visitor may have its own meaning for a number.
        let is_string = || (&visitor as &dyn Expected).to_string() == "a string";
        match self.value {
            Value::Number(number) if number.is_f64() && is_string() => Err(
                DeserializeError::wrong_type("a string in quotes", "a number"),
            ),
            Value::Number(_) | Value::Bool(_) if is_string() => {
                visitor.visit_string(self.value.to_string())
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        match self.value {
            _ if self.is_only_item => self.deserialize_any(visitor),
            Value::String(text) if catena_text::list(text).next().is_some() => visitor.visit_seq(
                SeqDeserializer::new(catena_text::list(text).map(TextDeserializer)),
            ),
            Value::Null | Value::String(_) | Value::Array(_) => self.deserialize_any(visitor),
            Value::Object(map) if map.is_empty() => self.deserialize_any(visitor),
            // The item could have the path of one access rule, and `public` of another.
            Value::Object(_) if (self.is_merged)(self.value) => Err(DeserializeError::wrong_type(
                "a list",
                "maps in several documents",
            )),
            Value::Bool(_) | Value::Number(_) | Value::Object(_) => {
                let item = Self {
                    is_only_item: true,
                    ..self
                };
                visitor.visit_seq(SeqDeserializer::new(std::iter::once(item)))
            }
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        match self.value {
            Value::Null => visitor.visit_none(),
            Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_)
            | Value::Object(_) => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DeserializeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DeserializeError> {
        match self.value {
            Value::String(name) => visitor.visit_enum(Variant {
                name,
                content: Self::new(&Value::Null, self.is_merged),
            }),
            Value::Object(map) if map.len() == 1 => match map.iter().next() {
                Some((name, content)) => visitor.visit_enum(Variant {
                    name,
                    content: Self::new(content, self.is_merged),
                }),
                None => Err(DeserializeError::wrong_type("one key", "a map")),
            },
            other => Err(DeserializeError::wrong_type(
                format_args!("one of {}", variants.join(", ")),
                tree::kind(other),
            )),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        if !self.value.is_null() {
            return self.deserialize_any(visitor);
        }
        let error = DeserializeError::wrong_type(&visitor as &dyn Expected, tree::kind(self.value));
        let empty = MapDeserializer::new(std::iter::empty::<((), ())>());
        visitor
            .visit_map(empty)
            .map_err(|_: DeserializeError| error)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DeserializeError> {
        // serde also reads a struct from a list of its fields, but nobody means a list that way if
        // it does not fit.
        let is_derived = (&visitor as &dyn Expected)
            .to_string()
            .starts_with("struct ");
        self.deserialize_map(visitor).map_err(|error| {
            if self.value.is_object() || !is_derived {
                return error;
            }
            let expected = format_args!("a map (its keys are {})", fields.join(", "));
            DeserializeError::wrong_type(expected, tree::kind(self.value))
        })
    }

    forward_to_deserialize_any! {
        char str bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, DeserializeError> for ValueDeserializer<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> IntoDeserializer<'de, DeserializeError> for TextDeserializer<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

struct ListItems<'a>(
    std::iter::Enumerate<std::slice::Iter<'a, Value>>,
    IsMerged<'a>,
);

impl<'de> SeqAccess<'de> for ListItems<'de> {
    type Error = DeserializeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DeserializeError> {
        let Some((n, item)) = self.0.next() else {
            return Ok(None);
        };
        let item = seed.deserialize(ValueDeserializer::new(item, self.1));
        item.map(Some).map_err(|error| error.within(n.to_string()))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.0.len())
    }
}

/// Deserializes the key of a map, or an item of a string with commas. Numbers and booleans are parsed.
struct TextDeserializer<'a>(&'a str);

impl<'a> TextDeserializer<'a> {
    fn number_text(&self) -> Option<Cow<'a, str>> {
        Some(Cow::Borrowed(catena_text::trim(self.0)))
    }
}

impl<'de> Deserializer<'de> for TextDeserializer<'de> {
    type Error = DeserializeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        visitor.visit_str(self.0)
    }

    numbers! {}

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        match catena_text::boolean(self.0) {
            Ok(flag) => visitor.visit_bool(flag),
            Err(_expected) => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeserializeError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DeserializeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DeserializeError> {
        let name: StrDeserializer<'_, DeserializeError> = self.0.into_deserializer();
        visitor.visit_enum(name)
    }

    forward_to_deserialize_any! {
        char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

struct MapEntries<'a> {
    entries: serde_json::map::Iter<'a>,
    next: Option<(&'a str, &'a Value)>,
    is_merged: IsMerged<'a>,
}

impl<'de> MapAccess<'de> for MapEntries<'de> {
    type Error = DeserializeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, DeserializeError> {
        let Some((key, value)) = self.entries.next() else {
            return Ok(None);
        };
        self.next = Some((key, value));
        let parsed = seed.deserialize(TextDeserializer(key)).map(Some);
        parsed.map_err(|error| match error.steps.is_empty() {
            true => error.within(key.as_str()),
            // The error of an unknown field names the field.
            false => error,
        })
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, DeserializeError> {
        let Some((key, value)) = self.next.take() else {
            return Err(DeserializeError::wrong_type(
                "a key before its value",
                "a value",
            ));
        };
        seed.deserialize(ValueDeserializer::new(value, self.is_merged))
            .map_err(|error| error.within(key))
    }
}

struct Variant<'a> {
    name: &'a str,
    content: ValueDeserializer<'a>,
}

impl<'de> EnumAccess<'de> for Variant<'de> {
    type Error = DeserializeError;
    type Variant = VariantContent<'de>;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, VariantContent<'de>), DeserializeError> {
        let name: StrDeserializer<'_, DeserializeError> = self.name.into_deserializer();
        Ok((seed.deserialize(name)?, VariantContent(self.content)))
    }
}

/// The content of an enum variant.
struct VariantContent<'a>(ValueDeserializer<'a>);

impl<'de> VariantAccess<'de> for VariantContent<'de> {
    type Error = DeserializeError;

    fn unit_variant(self) -> Result<(), DeserializeError> {
        match self.0.value {
            Value::Null => Ok(()),
            other => Err(DeserializeError::wrong_type("nothing", tree::kind(other))),
        }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<T::Value, DeserializeError> {
        seed.deserialize(self.0)
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, DeserializeError> {
        self.0.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DeserializeError> {
        self.0.deserialize_struct("", fields, visitor)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, net::IpAddr};

    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Server {
        port: u16,
        #[serde(default)]
        tls: bool,
        ratio: Option<f64>,
        mode: Mode,
        addresses: Vec<IpAddr>,
        names: BTreeMap<String, i32>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Mode {
        Plain,
        Limited(u32),
        Full { depth: u8 },
    }

    #[derive(Debug, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        #[allow(dead_code, reason = "only errors are tested")]
        Number(u8),
    }

    fn server() -> Value {
        json!({
            "port": "8_080", "tls": "yes", "ratio": "0.5", "mode": {"full": {"depth": "3"}},
            "addresses": ["127.0.0.1"], "names": {"a": "-1"}
        })
    }

    #[test]
    fn strings_are_converted_to_the_expected_type() {
        let tree = json!({"server": server()});
        let read: Server = get(&tree, "server").unwrap();
        let expected = Server {
            port: 8080,
            tls: true,
            ratio: Some(0.5),
            mode: Mode::Full { depth: 3 },
            addresses: vec!["127.0.0.1".parse().unwrap()],
            names: BTreeMap::from([("a".to_owned(), -1)]),
        };

        assert_eq!(read, expected);
        assert_eq!(get::<String>(&tree, "server.port").unwrap(), "8_080");
        assert_eq!(get::<Option<u8>>(&tree, "nowhere").unwrap(), None);
        assert_eq!(
            get::<Mode>(&json!({"m": {"limited": 5}}), "m").unwrap(),
            Mode::Limited(5)
        );
        assert_eq!(
            get::<Mode>(&json!({"m": "plain"}), "m").unwrap(),
            Mode::Plain
        );
    }

    #[test]
    fn keys_of_maps_have_any_type_that_a_string_can_express() {
        #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
        struct Id<T>(T);

        #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
        #[serde(rename_all = "lowercase")]
        enum Level {
            Info,
        }

        fn first_key<T: DeserializeOwned + Ord>(key: &str) -> Result<T> {
            let map: BTreeMap<T, u8> = get(&json!({"map": {key: 1}}), "map")?;
            Ok(map.into_keys().next().unwrap())
        }

        assert_eq!(first_key("443"), Ok(443_u16));
        assert_eq!(first_key("-1"), Ok(-1_i128));
        assert_eq!(first_key("true"), Ok(true));
        assert_eq!(first_key("a"), Ok(Some('a')));
        assert_eq!(first_key("a"), Ok(Id("a".to_owned())));
        assert_eq!(first_key("7"), Ok(Id(7_u64)));
        assert_eq!(first_key("info"), Ok(Level::Info));
        let error = first_key::<u16>("http").unwrap_err().to_string();
        let expected = "map.http: expected a whole number from 0 to 65535, found a string";
        assert_eq!(error, expected);
    }

    #[test]
    fn whole_numbers_are_integers_in_every_form() {
        let tree = json!({"size": 8e9, "port": "80.0", "rate": "1_000", "half": 0.5});
        assert_eq!(get::<u64>(&tree, "size").unwrap(), 8_000_000_000);
        assert_eq!(get::<u16>(&tree, "port").unwrap(), 80);
        assert_eq!(get::<f64>(&tree, "rate").unwrap(), 1000.0);
        assert_eq!(get::<f64>(&tree, "half").unwrap(), 0.5);
        let error = get::<u16>(&tree, "half").unwrap_err().to_string();
        assert!(
            error.starts_with("half: expected a whole number from 0 to 65535"),
            "{error}"
        );
    }

    #[test]
    fn errors_name_the_expected_form_and_no_rust_type() {
        let map = "expected a map (its keys are port, tls, ratio, mode, addresses, names)";
        for (value, found) in [
            (json!("shop"), "a string"),
            (json!([{"port": 1}]), "a list"),
            (json!(null), "nothing"),
        ] {
            let error = get::<Server>(&json!({"a": value}), "a").unwrap_err();
            assert_eq!(error.to_string(), format!("a: {map}, found {found}"));
        }

        let tree = json!({"a": null, "\u{1b}": 1});
        let error = get::<Vec<u8>>(&tree, "a").unwrap_err();
        assert_eq!(error.to_string(), "a: expected a list, found nothing");

        let error = get::<u8>(&tree, "a.b.c").unwrap_err();
        assert_eq!(error.to_string(), "a: expected a map, found nothing");

        let error = get::<Mode>(&tree, "\u{1b}").unwrap_err().to_string();
        assert_eq!(
            error,
            "\\u{1b}: expected one of plain, limited, full, found an integer"
        );
    }

    #[test]
    fn a_key_without_entries_is_an_empty_map() {
        let mut tree = server();
        tree["names"] = Value::Null;
        assert_eq!(get::<Server>(&tree, "").unwrap().names, BTreeMap::new());
    }

    #[test]
    fn errors_name_the_path_and_not_the_value() {
        let cases = [
            (
                "port",
                json!("hunter2"),
                "server.port: expected a whole number from 0 to 65535, found a string",
            ),
            (
                "port",
                json!(70000),
                "server.port: expected a whole number from 0 to 65535, found an integer",
            ),
            (
                "tls",
                json!([1]),
                "server.tls: expected a boolean, found a list",
            ),
            (
                "mode",
                json!("hunter2"),
                "server.mode: expected one of plain, limited, full, found another value",
            ),
            (
                "mode",
                json!({"full": {"depth": "hunter2"}}),
                "server.mode.depth: expected a whole number from 0 to 255, found a string",
            ),
            (
                "addresses",
                json!(["hunter2"]),
                "server.addresses.0: expected IP address, found another value",
            ),
            (
                "names",
                json!({"b": "hunter2"}),
                "server.names.b: expected a whole number from -2147483648 to 2147483647, found a string",
            ),
            ("other", json!("hunter2"), "server.other: unknown key"),
        ];

        for (key, value, text) in cases {
            let mut tree = json!({"server": server()});
            tree["server"][key] = value;
            let error = get::<Server>(&tree, "server").unwrap_err();
            assert_eq!(error.to_string(), text);
        }

        let mut tree = json!({"server": server()});
        tree["server"].as_object_mut().unwrap().remove("port");
        let error = get::<Server>(&tree, "server").unwrap_err();
        assert_eq!(error.to_string(), "server.port is not configured");

        let error = get::<Server>(&tree, "client").unwrap_err();
        assert_eq!(error.to_string(), "client is not configured");

        let hosts = json!({"hosts": {"127.0.0.1": "a", "localhost": "b"}});
        let error = get::<BTreeMap<IpAddr, String>>(&hosts, "hosts").unwrap_err();
        assert_eq!(error.to_string(), "hosts.localhost: invalid value");

        let error = get::<Untagged>(&json!({"id": [1]}), "id").unwrap_err();
        assert_eq!(error.to_string(), "id: invalid value");
    }

    #[test]
    fn single_value_is_a_list_unless_it_is_empty() {
        #[derive(Debug, Deserialize)]
        struct Nested(#[allow(dead_code, reason = "only the error is tested")] Vec<Nested>);

        assert_eq!(get(&json!(80), ""), Ok(vec![80]));
        assert_eq!(get(&json!("80, 443"), ""), Ok(vec![80, 443]));
        assert_eq!(get(&json!("plain"), ""), Ok(vec![Mode::Plain]));
        assert_eq!(get::<Vec<Server>>(&server(), "").unwrap()[0].port, 8080);
        for empty in [json!(""), json!(" ,"), json!({}), json!(null)] {
            assert!(get::<Vec<String>>(&empty, "").is_err(), "{empty}");
        }
        assert!(get::<Nested>(&json!(1), "").is_err());
    }

    #[test]
    fn integers_and_booleans_need_no_quotes() {
        assert_eq!(
            get::<Vec<String>>(&json!([2, true]), "").unwrap(),
            ["2", "true"]
        );
        assert_eq!(get(&json!([0, 1]), ""), Ok([false, true]));
        let error = get::<String>(&json!({"version": 1.10}), "version").unwrap_err();
        assert_eq!(
            error.to_string(),
            "version: expected a string in quotes, found a number"
        );
    }
}
