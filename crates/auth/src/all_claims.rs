//! [`AllClaims`]: the claims of a token, and how one is found by its name.

use std::fmt;

use serde_json::{Map, Value};

/// The claims of a token as JSON. Few requests need them, and a parsed form would fill the cache of
/// tokens several times as fast.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct AllClaims(Box<str>);

impl AllClaims {
    pub(crate) fn new(claims: &Map<String, Value>) -> Self {
        Self(serde_json::to_string(claims).unwrap_or_default().into())
    }

    pub(crate) fn scalar(&self, name: &str) -> Option<String> {
        scalar(&serde_json::from_str(&self.0).ok()?, name)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

/// Claims can have personal data.
impl fmt::Debug for AllClaims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// The claim with this name. A dot is either a part of a name, as in `https://example.com/roles`,
/// or leads into an object, as in `realm_access.roles`.
pub(crate) fn find<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let nested = || {
        name.match_indices('.')
            .find_map(|(dot, _)| find(claims.get(&name[..dot])?.as_object()?, &name[dot + 1..]))
    };
    claims
        .get(name)
        .filter(|value| !value.is_null())
        .or_else(nested)
}

/// A string, an integer or a boolean, as text. Other numbers may have been rounded to another id.
pub(crate) fn scalar(claims: &Map<String, Value>, name: &str) -> Option<String> {
    match find(claims, name)? {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}
