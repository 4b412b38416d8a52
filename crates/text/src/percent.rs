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
    let decoded = percent_decode_str(text).decode_utf8().ok()?;

    // The library keeps an invalid escape as it is, while each valid escape becomes two bytes shorter.
    let escapes = text.matches('%').count();
    (decoded.len() + 2 * escapes == text.len()).then(|| decoded.into_owned())
}
