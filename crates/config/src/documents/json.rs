//! JSON.
//!
//! `serde_json` refuses two things that RFC 8259 allows: numbers beyond the range of `f64`, and half
//! of a surrogate pair. Such a number becomes a string, and the surrogate becomes U+FFFD.

use std::borrow::Cow;

use regex::{Captures, Regex};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::{
    format::ParseError,
    unique_keys::{DUPLICATE_KEY, UniqueKeys},
};

/// Matches a surrogate pair, a single surrogate, another escape, a quote, or a number.
const TOKEN: &str = r#"(?i-u:\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|(?<surrogate>\\ud[89a-f][0-9a-f]{2}))|\\.|"|-?[0-9][-+.eE0-9]*"#;

/// Parses a value. Empty text is `null`.
pub(super) fn parse(text: &str) -> Result<Value, ParseError> {
    if text.trim().is_empty() {
        return Ok(Value::Null);
    }
    read(text).map_err(|error| {
        // The whole message may quote the document.
        let reason = match error.to_string().starts_with("recursion limit") {
            true => "nested too deeply",
            false => "not JSON",
        };
        (error.line(), error.column(), reason)
    })
}

/// The error at the second occurrence of a key.
pub(super) fn find_duplicate_key(text: &str) -> Option<ParseError> {
    let error = read::<UniqueKeys>(text).err()?;
    let is_duplicate = error.to_string().starts_with(DUPLICATE_KEY);
    is_duplicate.then(|| (error.line(), error.column(), DUPLICATE_KEY))
}

fn read<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    serde_json::from_str(text).or_else(|_refused| {
        // Checks only the syntax.
        serde_json::from_str::<IgnoredAny>(text)?;
        serde_json::from_str(&rewrite(text))
    })
}

/// Rewrites valid JSON in a form that `serde_json` accepts.
fn rewrite(text: &str) -> Cow<'_, str> {
    let Ok(tokens) = Regex::new(TOKEN) else {
        return text.into();
    };

    let mut is_in_string = false;
    tokens.replace_all(text, |found: &Captures<'_>| match &found[0] {
        "\"" => {
            is_in_string = !is_in_string;
            "\"".to_owned()
        }
        _ if found.name("surrogate").is_some() => r"\ufffd".to_owned(),
        number if !is_in_string && serde_json::from_str::<f64>(number).is_err() => {
            format!("\"{number}\"")
        }
        other => other.to_owned(),
    })
}
