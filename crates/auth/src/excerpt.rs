//! Quotes untrusted texts for log lines.

/// The most characters of a foreign text that a log line quotes. URLs of issuers fit.
const EXCERPT_CHARS_MAX: usize = 120;

/// The beginning of a text from a token or an issuer, in quotes and with escapes.
pub(crate) fn excerpt(text: &str) -> String {
    let excerpt: String = text.chars().take(EXCERPT_CHARS_MAX).collect();
    format!("{excerpt:?}")
}
