//! Numbers and durations as Go's `flag` package reads them. etcd's start scripts rely on this syntax.

use std::{borrow::Cow, time::Duration};

use catena_text::ValueError;

/// Parses an unsigned number of etcd. As in Go, a leading zero means base 8.
pub fn parse_uint(text: &str) -> Result<u64, ValueError> {
    catena_text::unsigned(&octal_prefix(text))
}

/// Parses a signed number of etcd, like [`parse_uint`].
pub fn parse_int(text: &str) -> Result<i64, ValueError> {
    catena_text::signed(&octal_prefix(text))
}

/// Writes `017` as `0o17`.
fn octal_prefix(text: &str) -> Cow<'_, str> {
    let digits = text.trim_start_matches(['-', '+']);
    let is_octal = digits.len() > 1
        && digits.starts_with('0')
        && digits.bytes().all(|c| c.is_ascii_digit() || c == b'_');
    match is_octal {
        true => Cow::Owned(text.replacen('0', "0o", 1)),
        false => Cow::Borrowed(text),
    }
}

/// Parses a duration that cannot be negative; a negative value becomes zero.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let nanos = catena_text::nanoseconds(text).ok()?;
    Some(Duration::from_nanos(nanos.max(0).cast_unsigned()))
}
