//! [`Issuer`]: a party whose tokens are accepted, with its keys.

use std::collections::BTreeSet;

use http::Uri;
use serde::{Deserialize, Deserializer};

use super::{Key, invalid, value};

/// A party whose tokens are accepted.
#[derive(Clone, Debug)]
pub(crate) struct Issuer {
    /// The claim `iss`.
    pub(crate) name: String,
    /// The values of the claim `aud` that are accepted.
    pub(crate) audience: Vec<String>,
    pub(crate) keys: Vec<Key>,
    /// Where the issuer publishes its keys.
    pub(crate) jwks_url: Option<Uri>,
}

#[derive(Deserialize)]
#[serde(
    rename_all = "kebab-case",
    deny_unknown_fields,
    expecting = "a table with `issuer`, `audience`, and `keys` or `jwks-url`"
)]
struct Fields {
    issuer: String,
    #[serde(deserialize_with = "audience")]
    audience: OneOrMany,
    #[serde(default)]
    keys: Vec<Key>,
    jwks_url: Option<String>,
}

fn audience<'de, D: Deserializer<'de>>(from: D) -> Result<OneOrMany, D::Error> {
    value(from, "a name, or a list of names")
}

/// A string or a list of strings.
#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl From<OneOrMany> for Vec<String> {
    fn from(values: OneOrMany) -> Self {
        match values {
            OneOrMany::One(value) => vec![value],
            OneOrMany::Many(values) => values,
        }
    }
}

impl<'de> Deserialize<'de> for Issuer {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let fields = Fields::deserialize(from)?;
        let audience: Vec<String> = fields.audience.into();
        if fields.issuer.is_empty() || audience.is_empty() || audience.contains(&String::new()) {
            return Err(invalid("an issuer and an audience that are not empty"));
        }
        let mut ids = BTreeSet::new();
        if !fields.keys.iter().all(|key| ids.insert(&key.id)) {
            return Err(invalid("keys with different ids"));
        }
        let is_web = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
        let jwks_url = match fields.jwks_url {
            Some(text) => match text.parse::<Uri>().ok().filter(is_web) {
                Some(url) => Some(url),
                None => return Err(invalid("a URL such as https://host/jwks.json")),
            },
            None => None,
        };
        if fields.keys.is_empty() && jwks_url.is_none() {
            return Err(invalid("keys or a jwks-url"));
        }
        Ok(Self {
            name: fields.issuer,
            audience,
            keys: fields.keys,
            jwks_url,
        })
    }
}

impl Issuer {
    /// The key that signs new tokens.
    pub(crate) fn signing_key(&self) -> Option<&Key> {
        self.keys.iter().find(|key| key.signing.is_some())
    }
}
