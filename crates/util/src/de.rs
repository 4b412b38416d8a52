//! Deserializes settings, with errors that name the expected form in the user's words.

use std::{fmt, time::Duration};

use serde::{
    Deserialize, Deserializer,
    de::{Error, SeqAccess, Unexpected, Visitor, value::SeqAccessDeserializer},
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

/// A list of strings, or a single word. It is for files that are not read as documents.
pub struct Words(pub Vec<String>);

/// Reads [`Words`].
pub fn words<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    from.deserialize_any(WordOrList)
}

impl<'de> Deserialize<'de> for Words {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        words(from).map(Self)
    }
}

struct WordOrList;

impl<'de> Visitor<'de> for WordOrList {
    type Value = Vec<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"one word, or a list such as ["a", "b"]"#)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Vec<String>, E> {
        match Vec::from_iter(text.split_whitespace())[..] {
            [word] => Ok(vec![word.to_owned()]),
            _ => Err(E::invalid_value(Unexpected::Other("another text"), &self)),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<String>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list))
    }
}

/// The weight of an entry among others, as it is written.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Weight {
    /// A number that is relative to the other weights.
    Relative(u32),
    /// A percentage, from 0 to 100.
    Percent(f64),
}

impl<'de> Deserialize<'de> for Weight {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let expected = "a whole number or a percentage, such as 9 or 90%";
        quantity(from, Self::parse, expected)?.ok_or_else(|| invalid(expected))
    }
}

impl Weight {
    fn parse(text: &str) -> Option<Self> {
        if !text.contains('%') {
            let number = catena_text::unsigned(text).ok()?;
            return number.try_into().ok().map(Self::Relative);
        }
        let percent = catena_text::percentage(text).ok()?;
        (0.0..=100.0)
            .contains(&percent)
            .then_some(Self::Percent(percent))
    }

    /// Converts the weights of all entries to relative ones. Percentages must add up to 100, apart
    /// from rounding: beside an entry with the weight 1, `10%` would get most of the requests.
    pub fn resolve<E: Error>(weights: &[Self]) -> Result<Vec<u32>, E> {
        let numbers = weights.iter().map(|weight| match *weight {
            Self::Relative(number) => f64::from(number),
            Self::Percent(percent) => percent,
        });
        let has_percent = weights.iter().any(|it| matches!(it, Self::Percent(_)));
        if has_percent && !(99.0..=101.0).contains(&numbers.clone().sum::<f64>()) {
            return Err(invalid("weights that add up to 100%, or weights without %"));
        }
        let is_whole = numbers.clone().all(|number| number.fract() == 0.0);
        let factor = if is_whole { 1.0 } else { 1000.0 };
        Ok(numbers
            .map(|number| (number * factor).round() as u32)
            .collect())
    }
}
