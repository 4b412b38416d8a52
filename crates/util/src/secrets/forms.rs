//! The known forms of secrets in free text.
//!
//! The text is read word by word. A word is a secret itself, such as a JSON Web Token, or it introduces
//! one, such as the scheme of a URL or the name in `password=…`.

use std::ops::Range;

use super::{
    attributes::HIDDEN,
    document::{HASHES, element_text, end_of, pem_end, quoted_length},
    mentions_secret,
};

/// The starts of JSON Web Tokens, and of the keys of some providers.
#[rustfmt::skip]
const TOKEN_PREFIXES: [&str; 15] = [
    "eyJ", "AKIA", "ASIA", "AIza", "ghp_", "gho_", "ghs_", "github_pat_", "glpat-", "sk-", "sk_live_", "sk_test_", "whsec_", "xoxb-", "xoxp-",
];
const TOKEN_BYTES_MIN: usize = 20;

/// A name with one of these endings describes a secret, and has none.
#[rustfmt::skip]
const DESCRIPTIONS: [&str; 13] = [
    "count", "endpoint", "expiry", "file", "izer", "length", "limit", "name", "path", "service", "ttl", "type", "usage",
];

/// The first words of the commands of Redis with a password, and the word before the password.
const COMMANDS: [(&str, &str); 6] = [
    ("auth ", ""),
    ("hello ", " auth "),
    ("migrate ", " auth "),
    ("config set ", "requirepass "),
    ("config set ", "masterauth "),
    ("acl setuser ", " "),
];

/// Whether the value of an attribute, a parameter or a flag with this name is a secret.
pub fn names_secret(name: &str) -> bool {
    mentions_secret(name) && !DESCRIPTIONS.iter().any(|end| ends_with(name, end))
}

/// Whether a value is a number such as `input_tokens`.
pub(super) fn is_count(name: &str, value: &str) -> bool {
    (ends_with(name, "tokens") || name.contains("token_count"))
        && value.bytes().all(|it| it.is_ascii_digit())
}

fn ends_with(text: &str, end: &str) -> bool {
    let tail = text.get(text.len().saturating_sub(end.len())..);
    tail.is_some_and(|tail| tail.eq_ignore_ascii_case(end))
}

/// The end of a text, so that a look back takes a limited time.
fn last_bytes(text: &str) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(256))..]
}

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

fn ends_value(c: char) -> bool {
    c.is_whitespace() || matches!(c, '"' | '\'')
}

/// The first secret from a position on. In a statement, commands of Redis can be in lower case.
pub(super) fn next(text: &str, from: usize, is_statement: bool) -> Option<Range<usize>> {
    let mut at = from;
    loop {
        let start = at + text[at..].find(is_word)?;
        at = end_of(text, start, |c| !is_word(c));
        let secret = redis_password(text, start, is_statement)
            .or_else(|| by_form(text, start..at))
            .or_else(|| by_name(text, start..at));
        match secret.map(|it| it.start.max(from)..it.end) {
            Some(secret) if !secret.is_empty() => return Some(secret),
            Some(_) | None => {}
        }
    }
}

fn redis_password(text: &str, start: usize, is_statement: bool) -> Option<Range<usize>> {
    if start > 0 && !text[..start].ends_with('\n') {
        return None;
    }
    COMMANDS.iter().find_map(|(command, before)| {
        let given = text.get(start..start + command.len())?;
        let is_command = given.eq_ignore_ascii_case(command)
            && (is_statement || !given.contains(char::is_lowercase));
        let arguments = is_command.then_some(start + command.len())?;
        let end = end_of(text, arguments, |c| c == '\n');
        let at = text[arguments..end].to_ascii_lowercase().find(before)?;
        Some(arguments + at + before.len()..end)
    })
}

fn by_form(text: &str, Range { start, end }: Range<usize>) -> Option<Range<usize>> {
    let (before, word, rest) = (&text[..start], &text[start..end], &text[end..]);
    if rest.starts_with("://") {
        return url_user(text, end + 3);
    }
    if word.len() >= TOKEN_BYTES_MIN && TOKEN_PREFIXES.iter().any(|it| word.starts_with(it)) {
        return Some(start..end);
    }
    if before.ends_with('$') && HASHES.iter().any(|it| text[start - 1..].starts_with(it)) {
        return Some(start - 1..end_of(text, start, ends_value));
    }

    let credential = || end + 1..end_of(text, end + 1, |c| !is_word(c) && !"+/=~".contains(c));
    match word {
        "-----BEGIN" => Some(start..pem_end(text, start)),
        // The address of Go's driver for MySQL.
        "tcp" if before.ends_with('@') && rest.starts_with('(') => {
            let user = before.rsplit(|c| ends_value(c) || c == '(').next()?;
            user.contains(':').then(|| start - user.len()..start - 1)
        }
        // The address of Oracle's driver: `jdbc:oracle:thin:USER/PASSWORD@HOST`.
        "thin" | "oci" if before.ends_with("oracle:") && rest.starts_with(':') => {
            Some(end + 1..end + rest.split(ends_value).next()?.rfind('@')?)
        }
        // The addresses of these webhooks are their passwords.
        "hooks.slack.com" | "api.telegram.org" if rest.starts_with('/') => {
            let path = end_of(text, end + 1, |c| ends_value(c) || "?(".contains(c));
            let token = text[end + 1..path]
                .split('/')
                .next()
                .filter(|it| it.starts_with("bot"));
            Some(end + 1..token.map_or(path, |it| end + 1 + it.len()))
        }
        "-u" | "--user" if rest.starts_with(' ') && last_bytes(before).contains("curl ") => {
            let start = end_of(text, end, |c| !ends_value(c));
            Some(start..end_of(text, start, ends_value)).filter(|it| text[it.clone()].contains(':'))
        }
        "Bearer" | "bearer" if rest.starts_with(' ') => Some(credential())
            .filter(|it| (start == 0 && it.end == text.len()) || is_random(&text[it.clone()])),
        "Basic" if rest.starts_with(' ') => Some(credential()).filter(|it| {
            let mut later = text[it.clone()].chars().skip(1);
            it.len() >= 8 && it.len().is_multiple_of(4) && later.any(|c| !c.is_ascii_lowercase())
        }),
        _ => None,
    }
}

/// Whether a value is unlike a word of a sentence.
fn is_random(value: &str) -> bool {
    value.len() >= TOKEN_BYTES_MIN || (value.len() >= 4 && value.contains(char::is_numeric))
}

/// The user and the password of a URL whose authority begins at `start`.
pub(super) fn url_user(text: &str, start: usize) -> Option<Range<usize>> {
    let is_end = |(at, c): &(usize, char)| ends_value(*c) || text[start + at..].starts_with("://");
    let end = text[start..].char_indices().find(is_end);
    let url = end.map_or(&text[start..], |(at, _)| &text[start..start + at]);
    let authority = url.split(['/', '?', '#']).next()?;
    // A password may have such a character by mistake. The text after the colon is then no port.
    let has_password = || {
        let (_, port) = authority.rsplit_once(':')?;
        let is_port = port.bytes().all(|it| it.is_ascii_digit()) || port.ends_with(']');
        url.rfind('@').filter(|_| !is_port)
    };
    Some(start..start + authority.rfind('@').or_else(has_password)?)
}

/// The value in `name=value`, `"name": "value"`, `--name value` and `PASSWORD 'value'`.
fn by_name(text: &str, word: Range<usize>) -> Option<Range<usize>> {
    let (before, name) = (&text[..word.start], &text[word.clone()]);
    let after = &text[word.end..];
    if before.ends_with('<') && after.starts_with('>') && names_secret(name) {
        return element_text(text, word.end);
    }

    // As in `user[password]=`.
    let after_bracket = [("[", "]"), ("%", "%5D")]
        .iter()
        .find_map(|(open, close)| after.strip_prefix(close).filter(|_| before.ends_with(open)));
    let after_quote = after_bracket
        .unwrap_or(after)
        .trim_start_matches(['"', '\'', '\\']);
    let rest = after_quote.trim_start_matches(' ');

    let is_flag = name.starts_with('-');
    let separators = ["=>", "=", ":", "%3D", if is_flag { "," } else { "=" }];
    let separator = separators.into_iter().find(|it| rest.starts_with(it));
    let value = rest[separator.map_or(0, str::len)..].trim_start_matches([' ', '[']);
    let start = text.len() - value.len();

    // `sig` signs URLs of Azure, and `key` is the API key at Google.
    let is_parameter = before.ends_with(['?', '&'])
        || after_bracket.is_some()
        || (before.is_empty() && separator == Some("="));

    let is_oauth_code = || {
        name == "code"
            && value
                .bytes()
                .take(TOKEN_BYTES_MIN)
                .filter(|it| !b"&# ".contains(it))
                .count()
                == TOKEN_BYTES_MIN
    };

    let is_secret = match separator {
        Some(_) => {
            names_secret(name)
                || (is_parameter && (matches!(name, "sig" | "key") || is_oauth_code()))
        }
        None if is_flag => rest.len() < after_quote.len() && names_secret(name),
        None => {
            let is_by = name.eq_ignore_ascii_case("by")
                && last_bytes(before)
                    .to_ascii_lowercase()
                    .contains("identified ");
            (is_by || name.eq_ignore_ascii_case("password")) && text[word.end..].starts_with(" '")
        }
    };

    if !is_secret || value.starts_with(HIDDEN) {
        return None;
    }
    if text[..start].ends_with('[') {
        return Some(start..start + list_length(value));
    }

    // As in `Unexpected token: '<'`.
    if name == "token" && after.starts_with(": '") && quoted_length(value, "'") < 5 {
        return None;
    }
    if let Some(quoted) = value.strip_prefix("\\\"") {
        return Some(start + 2..start + 2 + quoted.find("\\\"").unwrap_or(quoted.len()));
    }
    if value.starts_with(['"', '\'']) {
        return Some(start + 1..start + quoted_length(value, &value[..1]));
    }

    let is_header = ends_with(name, "authorization") || ends_with(name, "cookie");
    let is_end: fn(char) -> bool = match separator {
        Some(":") if is_header => |c| "\r\n\"]".contains(c),
        // The passwords in connection strings can have spaces.
        Some("=") if before.ends_with(';') && !ends_with(name, "jsessionid") => {
            |c| "\r\n\";".contains(c)
        }
        Some(":") => |c| ends_value(c) || ",}]".contains(c),
        _ if is_parameter => |c| ends_value(c) || "&#".contains(c),
        _ => |c| ends_value(c) || "&;".contains(c),
    };

    let value = &text[start..end_of(text, start, is_end)];
    let is_password = name.to_ascii_lowercase().contains("passw") || ends_with(name, "pwd");
    let is_other = match separator {
        // As in `invalid token: expired`.
        Some(":") => !(is_header || is_password || name.contains(['-', '_']) || is_random(value)),
        Some(_) => is_placeholder(value),
        None => value.starts_with('-'),
    };
    (!is_other && !is_count(name, value)).then_some(start..start + value.len())
}

/// The length of a list up to its closing bracket, which is not in quotes.
fn list_length(list: &str) -> usize {
    let mut at = 0;
    while let Some(next) = list.get(at..).and_then(|rest| rest.find([']', '"'])) {
        at += next;
        if list[at..].starts_with(']') {
            return at;
        }
        at += quoted_length(&list[at..], "\"") + 1;
    }
    list.len()
}

/// Whether a value stands for a parameter of an SQL statement.
fn is_placeholder(value: &str) -> bool {
    let value = value.trim_end_matches([',', ')']);
    let number = value.strip_prefix('$').map(str::parse::<u8>);
    matches!(value, "?" | "%s") || matches!(number, Some(Ok(_)))
}
