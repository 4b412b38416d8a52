//! Finds secrets in stored text.
//!
//! A secret is recognised by its form (a sealed value, a private key, a password hash, a JSON Web
//! Token, the password in a URL) or by the name before it, such as `password`.

use std::{collections::HashSet, ops::Range};

use super::{forms::url_user, is_secret_name};

/// The start of all placeholders.
pub const MARK: &str = "‹hidden";

pub(super) const HASHES: [&str; 8] = [
    "$argon2", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$scrypt$", "$pbkdf2",
];

/// The longest password that is recognised in an address of Go's driver for MySQL.
const PASSWORD_BYTES_MAX: usize = 256;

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
    let (mut secrets, mut at, aliases) = (Vec::new(), 0, secret_aliases(text));
    while at < text.len() {
        match secret_at(text, at, &aliases).filter(|secret| !secret.is_empty()) {
            Some(secret) => {
                at = secret.end;
                secrets.push(secret);
            }
            None => at += 1,
        }
    }
    secrets
}

/// The names in `password: *name` of YAML, whose secret stands after `&name`.
fn secret_aliases(text: &str) -> HashSet<&str> {
    let aliases = text.match_indices(": *").map(|(at, _)| at);
    let secret = aliases.filter(|at| is_secret_name(&text.as_bytes()[..*at]));
    secret.map(|at| name_at(text, at + 3)).collect()
}

fn name_at(text: &str, start: usize) -> &str {
    &text[start..end_of(text, start, |c| !is_in_name(c))]
}

fn anchored_value(text: &str, name_end: usize) -> Option<Range<usize>> {
    text[name_end..]
        .starts_with([' ', '\r', '\n'])
        .then(|| named_value(text, name_end))
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || "-_.".contains(c)
}

/// The secret that begins at a byte, or that the byte introduces.
fn secret_at(text: &str, at: usize, aliases: &HashSet<&str>) -> Option<Range<usize>> {
    let (before, bytes) = text.as_bytes().split_at(at);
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
        b':' | b'=' if is_secret_name(before) || follows_secret_name(&text[..at]) => {
            Some(named_value(text, at))
        }
        b':' => mysql_password(text, at + 1),
        b' ' | b'\t' => property_password(text, at),
        b',' => argument_after_flag(text, at),
        b'>' if is_secret_name(before) => element_text(text, at),
        b'&' if aliases.contains(name_at(text, at + 1)) => {
            anchored_value(text, at + 1 + name_at(text, at + 1).len())
        }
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
    let user = url_user(text, start)?;
    Some(start + text[user.clone()].find(':')? + 1..user.end)
}

/// As in `root:PASSWORD@tcp(db:3306)/shop`, or `root:PASSWORD@/shop` for the default address.
fn mysql_password(text: &str, start: usize) -> Option<Range<usize>> {
    let rest = &text[start..text.floor_char_boundary(start + PASSWORD_BYTES_MAX)];
    let word = rest.split(|c: char| c.is_whitespace() || c == '"').next()?;
    let ends = ["@tcp(", "@tcp/", "@unix(", "@(", "@/"].into_iter();
    Some(start..start + ends.filter_map(|end| word.rfind(end)).max()?)
}

/// Whether a text ends like `name: DB_PASSWORD, value`, as in Kubernetes and in XML.
fn follows_secret_name(text: &str) -> bool {
    let is_between = |c: char| c.is_whitespace() || "\"',".contains(c);
    let before = text.trim_end_matches('"').strip_suffix("value");
    before.is_some_and(|it| {
        it.ends_with(is_between) && is_secret_name(it.trim_end_matches(is_between).as_bytes())
    })
}

/// As in the line `db.password PASSWORD` of Java's properties or of Redis, and in a command with
/// `--requirepass PASSWORD`.
fn property_password(text: &str, space: usize) -> Option<Range<usize>> {
    let before = text[..space].trim_end_matches(is_in_name);
    let name = &text[before.len()..space];
    // `token expired` is a sentence.
    let is_setting =
        name.contains("pass") || name == "masterauth" || name.contains(['-', '_', '.']);

    let is_first = || {
        before
            .trim_end_matches([' ', '\t'])
            .chars()
            .next_back()
            .is_none_or(|c| "\n\u{feff}".contains(c))
    };
    let is_flag = name.starts_with("--");
    if !(is_setting && is_secret_name(name.as_bytes()) && (is_flag || is_first())) {
        return None;
    }

    let line = text[space..].lines().next()?.trim_end();
    let value = line.trim_start();
    let start = space + line.len() - value.len();
    if value.starts_with(['"', '\'']) {
        return Some(start + 1..start + quoted_length(value, &value[..1]));
    }

    let is_end = |c: char| c.is_whitespace() || (is_flag && c == '"');
    let (word, rest) = value.split_at(value.find(is_end).unwrap_or(value.len()));
    let is_last = rest.is_empty() || rest.trim_start().starts_with('#');
    let is_value = !word.starts_with([':', '=']) && !word.starts_with("--") && (is_flag || is_last);
    is_value.then(|| start..start + word.len())
}

/// As in `["--requirepass", "PASSWORD"]`.
fn argument_after_flag(text: &str, comma: usize) -> Option<Range<usize>> {
    let flag = text[..comma].trim_end_matches(['"', '\'']);
    let name = &flag[flag.trim_end_matches(is_in_name).len()..];
    if !name.starts_with("--") || !is_secret_name(name.as_bytes()) {
        return None;
    }
    let value = text[comma + 1..].trim_start();
    let start = text.len() - value.len();
    if value.starts_with(['"', '\'']) {
        return Some(start + 1..start + quoted_length(value, &value[..1]));
    }
    Some(start..end_of(text, start, |c| c.is_whitespace() || ",]".contains(c)))
}

/// As in `<password>PASSWORD</password>`.
pub(super) fn element_text(text: &str, bracket: usize) -> Option<Range<usize>> {
    let is_start_tag = text[..bracket]
        .trim_end_matches(|c| is_in_name(c) || c == ':')
        .ends_with('<');
    let start = bracket + 1;
    let mut end = end_of(text, start, |c| c == '<');
    if text[end..].starts_with("<![CDATA[") {
        end += text[end..].find("</").unwrap_or(text.len() - end);
    }
    (is_start_tag && (end == text.len() || text[end..].starts_with("</"))).then_some(start..end)
}

/// The value after a separator: a quoted text, a list or table, or the rest of the line with the
/// lines that continue it.
fn named_value(text: &str, separator: usize) -> Range<usize> {
    let mut start = end_of(text, separator + 1, |c| !" \t".contains(c));
    // In JSON, the value can begin on any later line.
    let next = end_of(text, start, |c| !c.is_whitespace());
    if text[..separator].ends_with('"') && text[next..].starts_with('"') {
        start = next;
    }

    let rest = &text[start..];
    let quotes = ["\"\"\"", "'''", "\"", "'"];
    if let Some(quote) = quotes.into_iter().find(|quote| rest.starts_with(quote)) {
        return start + quote.len()..start + quoted_length(rest, quote);
    }
    if is_in_braces(text, separator) {
        return start..start + rest[..flow_length(rest)].trim_end().len();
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

/// Whether a separator belongs to a map such as `{a: 1, password: x}`.
fn is_in_braces(text: &str, separator: usize) -> bool {
    let before = text[..separator]
        .trim_end_matches(|c| is_in_name(c) || "\"'".contains(c))
        .trim_end();
    let near = &before[before.ceil_char_boundary(before.len().saturating_sub(4096))..];
    text[separator..].starts_with(':')
        && before.ends_with(['{', ','])
        && near.matches('{').count() > near.matches('}').count()
}

/// The length of a value in such a map.
fn flow_length(value: &str) -> usize {
    let (mut depth, mut at) = (0, 0);
    while let Some(&byte) = value.as_bytes().get(at) {
        match byte {
            b'"' | b'\'' if depth > 0 => at += quoted_length(&value[at..], &value[at..=at]),
            b'[' | b'{' => depth += 1,
            b']' | b'}' if depth > 0 => depth -= 1,
            b',' | b'}' if depth == 0 => return at,
            _ => {}
        }
        at += 1;
    }
    value.len()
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
