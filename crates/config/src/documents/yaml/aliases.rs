//! Limits the size to which aliases expand, before any value is stored.
//!
//! An alias of three bytes repeats a value of any size. The parser limits only the number of
//! repetitions.

use std::{cell::Cell, fmt};

use serde::{
    Deserializer,
    de::{self, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor},
};

use crate::documents::format::ParseError;

/// The size that each value counts in addition to its text.
const VALUE_BYTES: usize = 16;

/// The size that aliases may add, which is about 250,000 short values.
const EXPANSION_BYTES_MAX: usize = 4 * 1024 * 1024;

const TOO_LARGE: &str = "aliases repeat too much: the limit is about 250,000 values or 4 MiB";

/// Fails if the aliases of a text expand too far. Other errors are left to the reader of the values.
pub(super) fn check(text: &str) -> Result<(), ParseError> {
    if !text.contains('*') {
        return Ok(());
    }

    // Without aliases, each value needs at least one byte of the text.
    let left = Cell::new(Some(EXPANSION_BYTES_MAX + VALUE_BYTES * text.len()));
    let digits = text.split(|c: char| !c.is_ascii_digit()).map(str::len);
    let budget = Budget {
        left: &left,
        number_bytes: digits.max().unwrap_or_default(),
    };

    let mut documents = serde_yaml_ng::Deserializer::from_str(text);
    match documents.find_map(|document| budget.deserialize(document).err()) {
        Some(_) if left.get().is_none() => Err((0, 0, TOO_LARGE)),
        Some(_) | None => Ok(()),
    }
}

/// Accepts any value, and subtracts its size.
#[derive(Clone, Copy)]
struct Budget<'a> {
    /// `None` once the limit is exceeded.
    left: &'a Cell<Option<usize>>,
    /// The size of a number. Its text is not passed on, so the longest one stands for all.
    number_bytes: usize,
}

impl Budget<'_> {
    fn spend<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        let left = self.left.get().and_then(|left| left.checked_sub(bytes));
        self.left.set(left);
        left.map(drop).ok_or_else(|| E::custom(TOO_LARGE))
    }
}

impl<'de> DeserializeSeed<'de> for Budget<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        self.spend::<D::Error>(VALUE_BYTES)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Budget<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _flag: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: de::Error>(self, _number: i64) -> Result<(), E> {
        self.spend(self.number_bytes)
    }

    fn visit_u64<E: de::Error>(self, _number: u64) -> Result<(), E> {
        self.spend(self.number_bytes)
    }

    fn visit_i128<E: de::Error>(self, _number: i128) -> Result<(), E> {
        self.spend(self.number_bytes)
    }

    fn visit_u128<E: de::Error>(self, _number: u128) -> Result<(), E> {
        self.spend(self.number_bytes)
    }

    fn visit_f64<E: de::Error>(self, _number: f64) -> Result<(), E> {
        self.spend(self.number_bytes)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.spend(text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while map.next_entry_seed(self, self)?.is_some() {}
        Ok(())
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        let ((), value) = tagged.variant_seed(self)?;
        value.newtype_variant_seed(self)
    }

    fn visit_none<E>(self) -> Result<(), E> {
        Ok(())
    }
}
