//! Helpers for headers that run for every request.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, HeaderValue};

/// The header with which a client can repeat a request without repeating its effect.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Like [`HeaderMap::contains_key`], for a name that is not a constant of [`http::header`]. Comparing it
/// with the names of a usual message is faster than hashing it.
#[inline]
pub fn contains(headers: &HeaderMap, name: &HeaderName) -> bool {
    headers.keys().any(|present| present == name)
}

/// An address as the value of a header. The formatting of the standard library is slower.
pub fn address_value(address: IpAddr) -> Option<HeaderValue> {
    let IpAddr::V4(address) = address else {
        return HeaderValue::try_from(address.to_string()).ok();
    };

    let mut text = [b'.'; "255.255.255.255.".len()];
    let mut length = 0;
    for octet in address.octets() {
        for unit in [100, 10, 1] {
            if octet >= unit || unit == 1 {
                text[length] = b'0' + octet / unit % 10;
                length += 1;
            }
        }
        // Skips the dot.
        length += 1;
    }
    HeaderValue::from_bytes(&text[..length - 1]).ok()
}

/// Removes the start of a header's name. `_` and `.` count as `-`, because some frameworks do not
/// distinguish them.
pub fn strip_name_prefix<'a>(name: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = name.split_at_checked(prefix.len())?;
    let is_same =
        |(found, wanted)| found == wanted || (wanted == b'-' && matches!(found, b'_' | b'.'));
    start
        .bytes()
        .zip(prefix.bytes())
        .all(is_same)
        .then_some(rest)
}

/// Removes the headers whose names satisfy a condition.
pub fn remove_named(headers: &mut HeaderMap, is_removed: impl Fn(&str) -> bool) {
    let names = headers.keys().filter(|name| is_removed(name.as_str()));
    for name in names.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_formatted_as_by_the_standard_library() {
        for text in ["0.9.10.99", "100.105.250.255", "2001:db8::7"] {
            assert_eq!(address_value(text.parse().unwrap()).unwrap(), text);
        }
    }
}
