//! Deserializes settings, with errors that name the expected form in the user's words.

use std::time::Duration;

use serde::{
    Deserialize, Deserializer,
    de::{Error, Unexpected},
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
