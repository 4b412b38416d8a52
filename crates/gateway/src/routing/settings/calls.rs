//! The options of a route for its calls: `protocol`, `idempotent`, `from-token`, `unknown-fields` and
//! `conventions`.

use std::collections::BTreeMap;

use catena_middleware::headers::IDEMPOTENCY_KEY;
use catena_registry::Scheme;
use catena_util::de::invalid;
use http::HeaderMap;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::parsed::FromText;

/// The value of `idempotent`: which requests the upstream can take twice.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::routing) enum Idempotent {
    /// Only those whose method says so, such as `GET` or `PUT`.
    #[default]
    ByMethod,
    /// Also those with an `Idempotency-Key`.
    WithKey,
    Always,
}

impl Idempotent {
    /// Whether a request may be repeated, whatever its method is.
    pub(in crate::routing) fn covers(self, headers: &HeaderMap) -> bool {
        match self {
            Self::ByMethod => false,
            Self::WithKey => headers.contains_key(IDEMPOTENCY_KEY),
            Self::Always => true,
        }
    }
}

impl<'de> Deserialize<'de> for Idempotent {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = match Value::deserialize(from)? {
            Value::String(text) => text,
            other => other.to_string(),
        };
        match catena_text::boolean(&text) {
            Ok(true) => Ok(Self::Always),
            Ok(false) => Ok(Self::ByMethod),
            Err(_) if text.trim().eq_ignore_ascii_case("with-key") => Ok(Self::WithKey),
            Err(_) => Err(invalid("`true`, `false` or `with-key`")),
        }
    }
}

/// The value of `unknown-fields`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UnknownFields {
    Ignore,
    Refuse,
}

impl FromText for UnknownFields {
    const EXPECTED: &'static str = "`refuse` or `ignore`";

    fn from_text(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "ignore" => Some(Self::Ignore),
            "refuse" => Some(Self::Refuse),
            _ => None,
        }
    }
}

/// The value of `conventions`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Conventions {
    Protobuf,
    Gin,
}

impl FromText for Conventions {
    const EXPECTED: &'static str = "`gin` or `protobuf`";

    fn from_text(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "protobuf" => Some(Self::Protobuf),
            "gin" => Some(Self::Gin),
            _ => None,
        }
    }
}

impl FromText for Scheme {
    const EXPECTED: &'static str = "`http` or `grpc`";

    fn from_text(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "http" => Some(Self::Http),
            "grpc" => Some(Self::Grpc),
            _ => None,
        }
    }
}

/// Reads `from-token`. An empty table is refused, because clients could then set every field.
pub(super) fn claimed_fields<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<BTreeMap<String, String>>, D::Error> {
    let fields = BTreeMap::deserialize(from)?;
    if fields.is_empty() || !fields.iter().all(is_claimed_field) {
        return Err(invalid(
            "fields of the request with their claims, such as { user_id: sub }",
        ));
    }
    Ok(Some(fields))
}

/// Whether this is an entry of `from-token`, such as `user_id: sub` or `owner.id: user.id`.
fn is_claimed_field((field, claim): (&String, &String)) -> bool {
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    field.split('.').all(is_name) && !claim.is_empty() && !claim.contains([' ', '{', '$'])
}
