//! Hides the secrets that other SDKs record. Catena's own spans have none.

use std::{borrow::Cow, collections::HashMap};

use super::mentions_secret;

/// The text in place of a secret.
pub const HIDDEN: &str = "(hidden)";

/// The attributes whose values can have a secret among other text.
#[rustfmt::skip]
const COMPOUND: [&str; 7] = [
    "url.full", "url.query", "http.url", "http.target", "db.connection_string", "process.command_args", "process.command_line",
];

/// The most keys whose classes are remembered.
const KNOWN_MAX: usize = 1000;

#[derive(Clone, Copy)]
enum Class {
    Plain,
    Secret,
    Compound,
}

/// Remembers the classes of keys, which most spans of a request share.
#[derive(Default)]
pub struct Secrets(HashMap<String, Class>);

impl Secrets {
    /// The text that replaces a value, if the value may have a secret.
    pub fn replacement(&mut self, key: &str, value: &str) -> Option<String> {
        match self.class(key) {
            Class::Plain if !value.starts_with("Bearer ") => match without_url_secrets(value) {
                Cow::Borrowed(_) => None,
                Cow::Owned(text) => Some(text),
            },
            Class::Plain | Class::Secret => Some(HIDDEN.to_owned()),
            Class::Compound => Some(without_secrets(value)),
        }
    }

    fn class(&mut self, key: &str) -> Class {
        if let Some(class) = self.0.get(key) {
            return *class;
        }
        let class = match key {
            _ if mentions_secret(key) => Class::Secret,
            _ if COMPOUND.contains(&key) => Class::Compound,
            _ => Class::Plain,
        };
        if self.0.len() < KNOWN_MAX {
            self.0.insert(key.to_owned(), class);
        }
        class
    }
}

/// `sig` signs URLs of Azure, and `key` is the API key at Google.
fn is_secret_query(query: &str) -> bool {
    let mut names = query
        .split('&')
        .filter_map(|it| Some(it.split_once('=')?.0));
    mentions_secret(query)
        || names.any(|name| {
            ["sig", "key"]
                .iter()
                .any(|it| name.eq_ignore_ascii_case(it))
        })
}

/// Hides the secrets of the URLs in a text, such as an error message.
pub fn without_url_secrets(text: &str) -> Cow<'_, str> {
    if !text.contains('/') || !(text.contains('@') || text.contains('?')) {
        return text.into();
    }
    let is_delimiter = |it: char| it.is_whitespace() || it == '"';
    let mut result = String::new();
    for part in text.split_inclusive(is_delimiter) {
        let word = part.trim_end_matches(is_delimiter);
        let (mut url, query) = match word.split_once('?') {
            Some((url, query)) if url.contains('/') && is_secret_query(query) => (url, true),
            _ => (word, false),
        };
        if let Some((scheme, rest)) = url.split_once("://")
            && let Some((user, host)) = rest.rsplit_once('@')
            && (user.contains(':') || !user.contains('/'))
        {
            result.extend([scheme, "://", HIDDEN, "@"]);
            url = host;
        }
        result += url;
        result.extend(["?", HIDDEN].into_iter().filter(|_| query));
        result += &part[word.len()..];
    }
    result.into()
}

/// Removes the user of a URL, and a query with a secret. Hides other texts with a secret entirely.
fn without_secrets(text: &str) -> String {
    let text = match (text.split_once("://"), text.rsplit_once('@')) {
        (Some((scheme, _)), Some((before, rest))) if before.len() > scheme.len() => {
            format!("{scheme}://{HIDDEN}@{rest}")
        }
        _ => text.to_owned(),
    };
    let (start, query) = text.split_once('?').unwrap_or((&text, ""));
    let is_url = (start.starts_with("http") || start.starts_with('/')) && !start.contains(' ');
    match is_url {
        true if is_secret_query(query) => format!("{start}?{HIDDEN}"),
        false if is_secret_query(&text) => HIDDEN.to_owned(),
        true | false => text,
    }
}
