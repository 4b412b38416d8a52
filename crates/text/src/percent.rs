//! Percent-encoding (RFC 3986).

use percent_encoding::percent_decode_str;

/// Decodes percent-encoding. Returns `None` if a `%` lacks its two hexadecimal digits, or if the
/// result is not UTF-8.
///
/// ```
/// assert_eq!(catena_text::percent_decode("caf%C3%a9+%25").unwrap(), "café+%");
/// for invalid in ["100%", "%2", "%zz", "%+1", "%%41", "%e9"] {
///     assert_eq!(catena_text::percent_decode(invalid), None);
/// }
/// ```
pub fn percent_decode(text: &str) -> Option<String> {
    String::from_utf8(decode_bytes(text)?).ok()
}

/// Like [`percent_decode`], but replaces bytes that are not UTF-8 with U+FFFD. All ASCII bytes stay.
///
/// ```
/// assert_eq!(catena_text::percent_decode_lossy("caf%E9%2F").unwrap(), "caf\u{fffd}/");
/// assert_eq!(catena_text::percent_decode_lossy("%zz"), None);
/// ```
pub fn percent_decode_lossy(text: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&decode_bytes(text)?).into_owned())
}

fn decode_bytes(text: &str) -> Option<Vec<u8>> {
    let decoded: Vec<u8> = percent_decode_str(text).collect();

    // The library keeps an invalid escape as it is, while each valid escape becomes two bytes shorter.
    let escapes = text.matches('%').count();
    (decoded.len() + 2 * escapes == text.len()).then_some(decoded)
}
