//! Deserializes settings, with errors that name the expected form in the user's words.

use std::{fmt, time::Duration};

use serde::{
    Deserialize, Deserializer,
    de::{Error, Unexpected, Visitor},
};

/// An error that says what is expected, and never what was found, because that can be a secret.
pub fn invalid<E: Error>(expected: &str) -> E {
    E::invalid_value(Unexpected::Other("another value"), &expected)
}

/// Reads a single value or a list of strings. Each error says what is `expected`.
pub fn value<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
    expected: &str,
) -> Result<T, D::Error> {
    T::deserialize(from).map_err(|_rust_type| invalid(expected))
}

/// Reads a number that may be written with a unit, such as `10%`; `None` for a key without a value.
/// `parse` gets the number as text. Each error says what is `expected`.
pub fn quantity<'de, T, D: Deserializer<'de>>(
    from: D,
    parse: impl FnOnce(&str) -> Option<T>,
    expected: &str,
) -> Result<Option<T>, D::Error> {
    let text = from.deserialize_any(Scalar);
    let text = text.map_err(|_rust_type| invalid::<D::Error>(expected))?;
    text.map(|text| parse(&text).ok_or_else(|| invalid(expected)))
        .transpose()
}

/// Reads a number or a string as text.
struct Scalar;

impl Visitor<'_> for Scalar {
    type Value = Option<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Some(number.to_string()))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        Ok(Some(number.to_string()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        Ok(Some(number.to_string()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Some(text.to_owned()))
    }
}

/// Reads a duration of at least `min`, such as `3s`. Each error says what is `expected`.
pub fn duration<'de, D: Deserializer<'de>>(
    from: D,
    min: Duration,
    expected: &str,
) -> Result<Duration, D::Error> {
    let text: String = value(from, expected)?;
    let time = catena_text::duration(&text)
        .ok()
        .filter(|time| *time >= min);
    time.ok_or_else(|| invalid(expected))
}
