//! Hides the secrets that other SDKs record. Catena's own spans have none.

use std::collections::HashMap;

pub(super) const HIDDEN: &str = "(hidden)";

/// An attribute is hidden if its key contains one of these, in any letter case.
#[rustfmt::skip]
const MARKS: [&str; 14] = [
    "authorization", "cookie", "passw", "pwd", "passphrase", "secret", "token", "credential", "apikey", "api_key", "api-key",
    "private_key", "signature", "catena-trace-key",
];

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
pub(super) struct Secrets(HashMap<String, Class>);

impl Secrets {
    /// The text that replaces a value, if the value may have a secret.
    pub(super) fn replacement(&mut self, key: &str, value: &str) -> Option<String> {
        match self.class(key) {
            Class::Plain if !value.starts_with("Bearer ") => None,
            Class::Plain | Class::Secret => Some(HIDDEN.to_owned()),
            Class::Compound => Some(without_secrets(value)),
        }
    }

    fn class(&mut self, key: &str) -> Class {
        if let Some(class) = self.0.get(key) {
            return *class;
        }
        let class = match key {
            _ if has_mark(key) => Class::Secret,
            _ if COMPOUND.contains(&key) => Class::Compound,
            _ => Class::Plain,
        };
        if self.0.len() < KNOWN_MAX {
            self.0.insert(key.to_owned(), class);
        }
        class
    }
}

pub(super) fn has_mark(text: &str) -> bool {
    let text = text.to_ascii_lowercase().replace("_trace_", "-trace-");
    MARKS.iter().any(|mark| text.contains(mark))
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
        true if !query.is_empty() && has_mark(query) => format!("{start}?{HIDDEN}"),
        false if has_mark(&text) => HIDDEN.to_owned(),
        true | false => text,
    }
}
