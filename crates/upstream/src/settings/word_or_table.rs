//! Settings with a short form, which is one word, and a long form, which is a table.

use std::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeOwned, MapAccess, Unexpected, Visitor, value::MapAccessDeserializer},
};

/// A setting with a short and a long form.
pub(super) trait WordOrTable: Sized {
    /// What is expected, for errors.
    const EXPECTED: &'static str;

    /// The long form.
    type Table: DeserializeOwned + Into<Self>;

    /// Parses the short form.
    fn from_word(word: &str) -> Option<Self>;
}

pub(super) fn word_or_table<'de, T, D>(from: D) -> Result<Option<T>, D::Error>
where
    T: WordOrTable,
    D: Deserializer<'de>,
{
    from.deserialize_any(WordOrTableVisitor(PhantomData))
        .map(Some)
}

struct WordOrTableVisitor<T>(PhantomData<T>);

impl<'de, T: WordOrTable> Visitor<'de> for WordOrTableVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_str<E: de::Error>(self, word: &str) -> Result<T, E> {
        T::from_word(word).ok_or_else(|| E::invalid_value(Unexpected::Str(word), &self))
    }

    /// Tools for YAML 1.1 rewrite `off` as `false`.
    fn visit_bool<E: de::Error>(self, flag: bool) -> Result<T, E> {
        let off = T::from_word("off").filter(|_| !flag);
        off.ok_or_else(|| E::invalid_type(Unexpected::Bool(flag), &self))
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<T, A::Error> {
        T::Table::deserialize(MapAccessDeserializer::new(table)).map(Into::into)
    }
}
