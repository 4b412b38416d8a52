//! [`Node`]: a value of YAML, converted to a value of the tree.
//!
//! `serde_yaml_ng::Value` is not used: it has no integers of more than 64 bits, and it does not
//! resolve a merge key within a merged map.

use std::{collections::BTreeSet, fmt};

use serde::{
    Deserializer,
    de::{DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor},
};
use serde_json::{Map, Value};

use super::{INVALID_MERGE, TOO_DEEP};
use crate::documents::{
    format::{from_float, from_integer},
    unique_keys::DUPLICATE_KEY,
};

/// The most lists and maps that are keys within each other. Such a key becomes JSON text, whose
/// escapes double with each level.
const KEY_DEPTH_MAX: usize = 3;

pub(super) struct Node {
    pub(super) value: Value,
    /// A tag such as `!Ref`. Its only effect is to distinguish keys.
    tag: Option<String>,
}

fn untagged<E>(value: impl Into<Value>) -> Result<Node, E> {
    Ok(Node {
        value: value.into(),
        tag: None,
    })
}

/// Reads a node that is within `key_depth` keys.
#[derive(Clone, Copy, Default)]
pub(super) struct NodeReader {
    key_depth: usize,
}

impl<'de> DeserializeSeed<'de> for NodeReader {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NodeReader {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_none<E>(self) -> Result<Node, E> {
        untagged(Value::Null)
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        untagged(Value::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Node, E> {
        untagged(flag)
    }

    fn visit_i64<E>(self, number: i64) -> Result<Node, E> {
        untagged(number)
    }

    fn visit_u64<E>(self, number: u64) -> Result<Node, E> {
        untagged(number)
    }

    fn visit_i128<E>(self, number: i128) -> Result<Node, E> {
        untagged(from_integer(number))
    }

    fn visit_u128<E>(self, number: u128) -> Result<Node, E> {
        untagged(number.to_string())
    }

    fn visit_f64<E>(self, number: f64) -> Result<Node, E> {
        untagged(from_float(number))
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        untagged(text)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Node, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(self)? {
            items.push(item.value);
        }
        untagged(items)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        if self.key_depth > KEY_DEPTH_MAX {
            return Err(Error::custom(TOO_DEEP));
        }

        let keys = Self {
            key_depth: self.key_depth + 1,
        };

        let (mut entries, mut known) = (Map::new(), BTreeSet::new());
        while let Some((key, Node { value, .. })) = map.next_entry_seed(keys, self)? {
            if key.tag.is_none() && key.value == "<<" {
                merge(&mut entries, value).map_err(A::Error::custom)?;
                continue;
            }
            let json = key.value.to_string();
            entries.insert(key.value.as_str().unwrap_or(&json).to_owned(), value);
            let is_new = known.insert((key.tag, json));
            if !is_new {
                return Err(Error::custom(DUPLICATE_KEY));
            }
        }
        untagged(entries)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Node, A::Error> {
        let (tag, content) = tagged.variant()?;
        Ok(Node {
            value: content.newtype_variant_seed(self)?.value,
            tag: Some(tag),
        })
    }
}

/// Adds the missing entries from the value of a merge key, which is a map or a list of maps.
fn merge(entries: &mut Map<String, Value>, merged: Value) -> Result<(), &'static str> {
    let maps = match merged {
        Value::Array(maps) => maps,
        single => vec![single],
    };
    for map in maps {
        let Value::Object(map) = map else {
            return Err(INVALID_MERGE);
        };
        for (key, value) in map {
            entries.entry(key).or_insert(value);
        }
    }
    Ok(())
}
