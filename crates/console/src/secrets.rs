//! Finds secrets in stored text, so that no page shows them.
//!
//! A secret is recognised by its form (a sealed value, a private key, a password hash, a JSON Web
//! Token, the password in a URL) or by the name before it, such as `password`. The editor shows
//! numbered placeholders instead, and [`restore`] puts the secrets back before a publication.

use std::ops::Range;

use catena_middleware::Result;

use crate::{console::invalid, view::t};

pub(crate) const HIDDEN: &str = "‹hidden›";

/// The start of all placeholders.
const MARK: &str = "‹hidden";

/// Prefixes below which neither keys nor values are shown. The names of sessions and jobs are
/// secrets too. Gray rules have escaped documents; the page of their document shows them.
/// The global store of regions has copies of accounts.
pub(crate) const CLOSED_PREFIXES: [&str; 8] = [
    "/auth/v1/",
    "/config-gray/v1/",
    "/idempotency/v1/",
    "/jobs/v1/",
    "/mesh/v1/",
    "/observe/v1/",
    "/order-chain/v1/",
    "/regions/v1/",
];

/// The ends of the names of secrets, in lower case and without punctuation. The digest of a document
/// would let a reader test guesses.
#[rustfmt::skip]
const NAMES: [&str; 16] = [
    "password", "passwords", "passwd", "passwordhash", "passphrase", "secret", "secrets", "token", "tokens",
    "apikey", "privatekey", "secretkey", "signingkey", "credentials", "authorization", "sha256",
];

const HASHES: [&str; 8] = [
    "$argon2", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$scrypt$", "$pbkdf2",
];

/// The bytes before `:` or `=` that are read as a name.
const NAME_BYTES_MAX: usize = 24;

pub(crate) fn closed_prefix(key: &[u8]) -> Option<&'static str> {
    let mut prefixes = CLOSED_PREFIXES.into_iter();
    prefixes.find(|prefix| key.starts_with(prefix.as_bytes()))
}

/// A text without its secrets.
pub(crate) fn hide(text: &str) -> String {
    replace(text, |_| HIDDEN.to_owned())
}

/// The value of a key, an attribute or a header, without its secrets.
pub(crate) fn hide_value(name: &[u8], value: &[u8]) -> String {
    let is_secret = name.split(|byte| *byte == b'/').any(is_secret_name);
    match is_secret || is_auth_document(name) || closed_prefix(name).is_some() {
        true => HIDDEN.to_owned(),
        false => hide(&String::from_utf8_lossy(value)),
    }
}

/// Whether a key belongs to a document that `--auth store` reads, or to its history.
pub(crate) fn is_auth_document(key: &[u8]) -> bool {
    let application = key.split(|byte| *byte == b'/').nth(4).unwrap_or_default();
    key.starts_with(b"/config") && (application == b"auth" || application.starts_with(b"auth@"))
}

/// Whether a text can have settings for authentication. A secret for HS256 has neither a form nor
/// a name that would reveal it, so all of the text is hidden.
pub(crate) fn has_signing_keys(text: &str) -> bool {
    text.contains("issuers") && text.contains("algorithm")
}

/// A text with a numbered placeholder for each secret.
pub(crate) fn with_placeholders(text: &str) -> String {
    replace(text, |index| format!("{MARK} {}›", index + 1))
}

/// Replaces the placeholders in an edited text with the secrets of the original.
pub(crate) fn restore(edited: &str, original: &str) -> Result<String> {
    let secrets = find(original);
    let mut parts = edited.split(MARK);
    let mut text = parts.next().unwrap_or_default().to_owned();
    let mut restored = Vec::new();
    for part in parts {
        let secret = part.split_once('›').and_then(|(number, rest)| {
            let index = number.trim().parse::<usize>().ok()?.checked_sub(1)?;
            Some((&original[secrets.get(index)?.clone()], rest))
        });
        let unknown = t(
            "a placeholder ‹hidden N› was changed",
            "占位符 ‹hidden N› 已被改动",
        );
        let (secret, rest) = secret.ok_or_else(|| invalid(unknown))?;
        restored.push(text.len()..text.len() + secret.len());
        text.extend([secret, rest]);
        if text.len() > edited.len() + 2 * original.len() {
            return Err(invalid(t(
                "the placeholders are repeated too often",
                "占位符重复过多",
            )));
        }
    }
    let hidden = find(&text);
    let stays_hidden = |secret: &Range<usize>| {
        let next = hidden.get(hidden.partition_point(|it| it.end < secret.end));
        next.is_some_and(|it| it.start <= secret.start)
    };
    match restored.iter().all(stays_hidden) {
        true => Ok(text),
        false => Err(invalid(t(
            "a hidden value was moved to a place where it would be visible",
            "隐藏的值被移到了会显示出来的位置",
        ))),
    }
}

fn replace(text: &str, placeholder: fn(usize) -> String) -> String {
    let (mut shown, mut end) = (String::new(), 0);
    for (index, secret) in find(text).into_iter().enumerate() {
        shown.extend([&text[end..secret.start], &placeholder(index)]);
        end = secret.end;
    }
    shown + &text[end..]
}

/// The secrets of a text, in order.
fn find(text: &str) -> Vec<Range<usize>> {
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

fn is_secret_name(before: &[u8]) -> bool {
    let before = before.trim_ascii_end();
    let mut name = before[before.len().saturating_sub(NAME_BYTES_MAX)..].to_ascii_lowercase();
    name.retain(|byte| !matches!(byte, b'-' | b'_' | b'"' | b'\'' | b'\\'));
    NAMES.iter().any(|end| name.ends_with(end.as_bytes()))
}

fn end_of(text: &str, start: usize, is_end: fn(char) -> bool) -> usize {
    text[start..]
        .find(is_end)
        .map_or(text.len(), |length| start + length)
}

/// Certificates are hidden too, since a file often has both a certificate and its key.
fn pem_end(text: &str, start: usize) -> usize {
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
fn quoted_length(text: &str, quote: &str) -> usize {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Each text has its secrets as `S3`. `keep` must stay visible.
    const TEXTS: [&str; 16] = [
        "a: enc:v1:k:S3+/==\nkeep: 1",
        "keep $argon2id$v=19$m=1,t=2$S3$S3 é",
        "a = '$2b$12$S3.S3' # keep",
        "a: |\n  -----BEGIN PRIVATE KEY-----\n  S3\n  -----END PRIVATE KEY-----\nkeep: 1",
        "keep: Bearer eyJS3.eyJS3.S3-_",
        "url = \"mysql://keep:S3@S3@db/shop\"",
        "db:\r\n  Password: S3 S3\r\n  keep: 1\r\n",
        r#"{"api_key":"S3\"S3","keep":1}"#,
        r#"{"keep":"{\"token\":\"S3\"}"}"#,
        "secret: >\n  S3\n\n  S3\nkeep: 1",
        "tokens:\n- S3\n- S3\nkeep: 1",
        "- password: 'S3''S3'\n  keep: 1",
        "password = \"\"\"\nS3\n\"\"\"\nkeep = 1",
        "db.password=S3\\\nS3\nkeep=1",
        "keep: 密码 ‹hidden 7› ‹hidden›",
        "keep: 1\npassword: \"S3é\\",
    ];

    #[test]
    fn secrets_are_hidden_and_survive_an_edit() {
        for text in TEXTS {
            let shown = hide(text);
            assert!(!shown.contains("S3") && shown.contains("keep"), "{shown}");
            let edited = with_placeholders(text).replace("keep", "other");
            assert_eq!(
                restore(&edited, text).unwrap(),
                text.replace("keep", "other")
            );
        }
    }

    #[test]
    fn no_part_of_a_text_causes_a_panic() {
        for text in TEXTS {
            for (at, _) in text.char_indices() {
                for part in [&text[..at], &text[at..]] {
                    assert_eq!(restore(&with_placeholders(part), part).unwrap(), part);
                }
            }
        }
    }

    #[test]
    fn an_edit_cannot_reveal_or_damage_a_secret() {
        for edited in [
            "motd: ‹hidden 1›",
            "password: ‹hidden 2›",
            "password: ‹hidden›",
        ] {
            assert!(restore(edited, "password: S3").is_err(), "{edited}");
        }
    }

    #[test]
    fn settings_for_authentication_and_secret_keys_are_hidden_entirely() {
        assert_eq!(
            hide("issuers: [{keys: [{algorithm: HS256, key: S3}]}]"),
            HIDDEN
        );
        assert_eq!(hide_value(b"/shop/db-password", b"S3"), HIDDEN);
        assert_eq!(hide_value(b"/shop/motd", b"hello"), "hello");
    }
}
