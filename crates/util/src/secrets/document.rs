//! Finds secrets in stored text.
//!
//! A secret is recognised by its form (a sealed value, a private key, a password hash, a JSON Web
//! Token, the password in a URL) or by the name before it, such as `password`.

use std::ops::Range;

use super::is_secret_name;

/// The start of all placeholders.
pub const MARK: &str = "‹hidden";

pub(super) const HASHES: [&str; 8] = [
    "$argon2", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$scrypt$", "$pbkdf2",
];

/// Whether a text can have settings for authentication. A secret for HS256 has neither a form nor
/// a name that would reveal it, so all of the text is hidden.
pub fn has_signing_keys(text: &str) -> bool {
    text.contains("issuers") && text.contains("algorithm")
}

/// The secrets of a text, in order.
pub fn find(text: &str) -> Vec<Range<usize>> {
    if has_signing_keys(text) {
        return Vec::from_iter(Some(0..text.len()));
    }
    let (mut secrets, mut at) = (Vec::new(), 0);
    while at < text.len() {
        match secret_at(text, at).filter(|secret| !secret.is_empty()) {
            Some(secret) => {
                at = secret.end;
                secrets.push(secret);
            }
            None => at += 1,
        }
    }
    secrets
}

/// The secret that begins at a byte, or that the byte introduces.
fn secret_at(text: &str, at: usize) -> Option<Range<usize>> {
    let bytes = &text.as_bytes()[at..];
    let starts = |prefix: &str| bytes.starts_with(prefix.as_bytes());
    let word = || {
        at..end_of(text, at, |c| {
            !c.is_ascii_alphanumeric() && !"$+,-./:=_".contains(c)
        })
    };
    match bytes[0] {
        b'e' if starts("enc:v") || starts("eyJ") => Some(word()),
        b'$' if HASHES.into_iter().any(starts) => Some(word()),
        b'-' if starts("-----BEGIN ") => Some(at..pem_end(text, at)),
        b':' if starts("://") => url_password(text, at + 3),
        b':' | b'=' if is_secret_name(&text.as_bytes()[..at]) => Some(named_value(text, at)),
        // Stored text that looks like a placeholder must survive an edit too.
        0xe2 if starts(MARK) => Some(at..at + MARK.len()),
        _ => None,
    }
}

pub(super) fn end_of(text: &str, start: usize, is_end: fn(char) -> bool) -> usize {
    text[start..]
        .find(is_end)
        .map_or(text.len(), |length| start + length)
}

/// Certificates are hidden too, since a file often has both a certificate and its key.
pub(super) fn pem_end(text: &str, start: usize) -> usize {
    let Some(length) = text[start..].find("-----END ") else {
        return text.len();
    };
    let label = start + length + "-----END ".len();
    end_of(text, label, |c| {
        !c.is_ascii_uppercase() && !" -".contains(c)
    })
}

fn url_password(text: &str, start: usize) -> Option<Range<usize>> {
    let end = end_of(text, start, |c| c.is_whitespace() || "/\"'".contains(c));
    let (user, _host) = text[start..end].rsplit_once('@')?;
    Some(start + user.find(':')? + 1..start + user.len())
}

/// The value after a separator: a quoted text, a list or table, or the rest of the line with the
/// lines that continue it.
fn named_value(text: &str, separator: usize) -> Range<usize> {
    let start = end_of(text, separator + 1, |c| !" \t".contains(c));
    let rest = &text[start..];
    let quotes = ["\"\"\"", "'''", "\"", "'"];
    if let Some(quote) = quotes.into_iter().find(|quote| rest.starts_with(quote)) {
        return start + quote.len()..start + quoted_length(rest, quote);
    }
    let line = text[..separator].rfind('\n').map_or(0, |end| end + 1);
    let indent = |line: &str| line.len() - line.trim_start_matches([' ', '\t']).len();
    let own_indent = end_of(text, line, |c| !" \t-".contains(c)) - line;
    let mut lines = rest.split_inclusive('\n');
    let first = lines.next().unwrap_or_default();
    let (mut length, mut previous) = (first.len(), first);
    for next in lines {
        let is_item = indent(next) == own_indent && next.trim_start().starts_with(['-', '"', '\'']);
        let is_open = first.trim_end().len() <= 1;
        let continues = indent(next) > own_indent || next.trim().is_empty() || (is_open && is_item);
        if !continues && !previous.trim_end().ends_with('\\') {
            break;
        }
        (length, previous) = (length + next.len(), next);
    }
    start..start + rest[..length].trim_end().len()
}

/// The position of the closing quote. YAML escapes `'` by doubling it.
pub(super) fn quoted_length(text: &str, quote: &str) -> usize {
    let (bytes, mut at) = (text.as_bytes(), quote.len());
    while at < bytes.len() {
        match &bytes[at..] {
            [b'\\', ..] if quote.starts_with('"') => at += 2,
            [b'\'', b'\'', ..] if quote == "'" => at += 2,
            rest if rest.starts_with(quote.as_bytes()) => return at,
            _ => at += 1,
        }
    }
    bytes.len()
}
