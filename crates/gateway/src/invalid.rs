//! Errors for settings with an invalid value. They name the expected form in the user's words.

use std::{fmt, iter, marker::PhantomData};

use catena_util::de::value;
use serde::{
    Deserialize, Deserializer,
    de::{
        Error, MapAccess, SeqAccess, Unexpected, Visitor,
        value::{MapAccessDeserializer, MapDeserializer, SeqAccessDeserializer},
    },
};

/// Reads the setting `methods`.
pub(crate) fn method_names<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    value(from, "a list of HTTP methods, such as [GET, POST]")
}

/// Reads a struct. A key without a value is an empty table. For other values than tables, the error
/// says what is `expected`.
pub(crate) fn table<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
    expected: &'static str,
) -> Result<T, D::Error> {
    from.deserialize_any(TableVisitor(expected, PhantomData))
}

struct TableVisitor<T>(&'static str, PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for TableVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_unit<E: Error>(self) -> Result<T, E> {
        T::deserialize(MapDeserializer::new(iter::empty::<((), ())>()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map))
    }

    /// serde reads a list as the fields in their order, so stored documents can have `policies: []`.
    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<T, A::Error> {
        let fields = T::deserialize(SeqAccessDeserializer::new(list));
        fields.map_err(|_of_first_field| A::Error::invalid_type(Unexpected::Seq, &self))
    }
}
