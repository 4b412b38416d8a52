//! Parsers for the values of flags, with the error texts of Go's `pflag`.

use std::time::Duration;

use catena_text::ValueError;

use crate::go_values;

/// Parses a signed integer.
pub(super) fn parse_i64(text: &str) -> Result<i64, String> {
    go_values::parse_int(text).map_err(|error| number_error("ParseInt", text, error))
}

/// Parses an unsigned integer.
pub(super) fn parse_u64(text: &str) -> Result<u64, String> {
    go_values::parse_uint(text).map_err(|error| number_error("ParseUint", text, error))
}

/// Parses a duration with a unit, such as `5s`.
pub(super) fn parse_duration(text: &str) -> Result<Duration, String> {
    go_values::parse_duration(text).ok_or_else(|| format!("time: invalid duration {text:?}"))
}

/// Parses `true`, `false` or another word for them.
pub(super) fn parse_bool(text: &str) -> Result<bool, String> {
    catena_text::boolean(text)
        .map_err(|_| format!("strconv.ParseBool: parsing {text:?}: invalid syntax"))
}

fn number_error(function: &str, text: &str, error: ValueError) -> String {
    let reason = match error {
        ValueError::Form(_) => "invalid syntax",
        ValueError::Range => "value out of range",
    };
    format!("strconv.{function}: parsing {text:?}: {reason}")
}
