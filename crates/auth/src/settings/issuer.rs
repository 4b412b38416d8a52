//! [`Issuer`]: a party whose tokens are accepted, with its keys.

use std::collections::BTreeSet;

use catena_util::de::{invalid, value};
use http::{HeaderName, header};
use serde::{Deserialize, Deserializer};

use crate::{key::Key, remote_keys::KeySource};

/// A party whose tokens are accepted.
#[derive(Clone, Debug)]
pub(crate) struct Issuer {
    /// The claim `iss`.
    pub(crate) name: String,
    /// The values of the claim `aud` that are accepted. Only an application can leave it empty, for any.
    pub(crate) audience: Vec<String>,
    pub(crate) keys: Vec<Key>,
    /// Where the issuer publishes its keys.
    pub(crate) key_source: Option<KeySource>,
    pub(crate) claim_names: ClaimNames,
    /// A header in which clients can send a token, besides `Authorization`.
    pub(crate) token_header: Option<HeaderName>,
    /// Whether Catena signs the tokens, so that their subjects are its accounts and programs.
    pub(crate) is_catena: bool,
    /// Whether a team's application signs the tokens for its own users. They need no `iss`, and grant
    /// no scope. Catena neither signs with its keys nor publishes them.
    pub(crate) is_application: bool,
    /// Whether the ids of its users are their subjects, without a prefix. That holds for one issuer's name.
    pub(crate) has_plain_subjects: bool,
    /// The names of all issuers. Empty if there is only one name, so that no subject needs a prefix.
    pub(crate) all_names: Vec<String>,
}

/// `ISSUER|SUBJECT`.
pub(crate) fn with_prefix(issuer: &str, subject: &str) -> String {
    format!("{issuer}|{subject}")
}

/// Whether a text begins with `ISSUER|`. Case is ignored, as many databases do.
pub(super) fn has_prefix(text: &str, issuer: &str) -> bool {
    text.split_at_checked(issuer.len())
        .is_some_and(|(start, rest)| start.eq_ignore_ascii_case(issuer) && rest.starts_with('|'))
}

/// The claims that the tokens of an issuer have in place of the usual ones.
#[derive(Clone, Debug)]
pub(crate) struct ClaimNames {
    pub(crate) audience: Option<String>,
    pub(crate) subject: Option<String>,
    /// Empty if the usual claims have the scopes.
    pub(crate) scopes: Vec<String>,
}

#[derive(Deserialize)]
#[serde(
    rename_all = "kebab-case",
    deny_unknown_fields,
    expecting = "a table with `issuer` and `audience`"
)]
struct Fields {
    issuer: String,
    #[serde(default)]
    application: bool,
    #[serde(default, deserialize_with = "names")]
    audience: Vec<String>,
    #[serde(default)]
    keys: Vec<Key>,
    jwks_url: Option<String>,
    #[serde(default, deserialize_with = "token_header")]
    token_header: Option<HeaderName>,
    #[serde(default, deserialize_with = "claim_name")]
    audience_claim: Option<String>,
    #[serde(default, deserialize_with = "claim_name")]
    subject_claim: Option<String>,
    #[serde(default, deserialize_with = "claim_names")]
    scope_claims: Vec<String>,
}

impl Fields {
    /// Checks the settings that depend on `application`. The error says what is expected.
    fn check_kind(&self) -> Result<(), &'static str> {
        if !self.application && self.audience.is_empty() {
            Err(
                "an `audience` that is not empty, or `application: true` for your own tokens \
                 without one",
            )
        } else if !self.application && self.keys.iter().any(|key| key.may_be_short) {
            Err("`allow-short` only with `application: true`")
        } else if self.application && (self.keys.is_empty() || self.jwks_url.is_some()) {
            Err("`keys` and no `jwks-url` with `application: true`")
        } else if self.application && !self.scope_claims.is_empty() {
            Err("no `scope-claims` with `application: true`, whose tokens grant no scope")
        } else if self.audience.is_empty() && self.audience_claim.is_some() {
            Err("an `audience` together with `audience-claim`")
        } else {
            Ok(())
        }
    }
}

/// A string, a numeric id, or a list of strings.
#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Number(u64),
    Many(Vec<String>),
}

fn names<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    Ok(match value(from, "a name, or a list of names")? {
        OneOrMany::One(name) => vec![name],
        OneOrMany::Number(id) => vec![id.to_string()],
        OneOrMany::Many(names) => names,
    })
}

/// A browser adds cookies to the requests of any page, so they cannot carry a token safely.
fn token_header<'de, D: Deserializer<'de>>(from: D) -> Result<Option<HeaderName>, D::Error> {
    let expected = "the name of a header such as x-token, and not a cookie";
    let name: String = value(from, expected)?;
    match HeaderName::try_from(name) {
        Ok(name) if name != header::COOKIE => Ok((name != header::AUTHORIZATION).then_some(name)),
        Ok(_) | Err(_) => Err(invalid(expected)),
    }
}

fn claim_name<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let expected = "the name of a claim";
    let name: String = value(from, expected)?;
    match is_claim_name(&name) {
        true => Ok(Some(name)),
        false => Err(invalid(expected)),
    }
}

fn claim_names<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let names = names(from)?;
    match !names.is_empty() && names.iter().all(|name| is_claim_name(name)) {
        true => Ok(names),
        false => Err(invalid(
            "the name of a claim, or a list such as [scp, roles]",
        )),
    }
}

/// A comma indicates a list without its brackets, which would never match a claim.
fn is_claim_name(name: &str) -> bool {
    !name.is_empty() && name.trim() == name && !name.contains(',')
}

impl<'de> Deserialize<'de> for Issuer {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let fields = Fields::deserialize(from)?;
        fields.check_kind().map_err(invalid::<D::Error>)?;
        let audience = fields.audience;
        if fields.issuer.is_empty() || audience.contains(&String::new()) {
            return Err(invalid("an issuer and an audience that are not empty"));
        }

        let mut ids = BTreeSet::new();
        if !fields.keys.iter().all(|key| ids.insert(&key.id)) {
            return Err(invalid("keys with different ids"));
        }

        let key_source = match &fields.jwks_url {
            Some(url) => {
                let source = KeySource::key_set(url);
                Some(source.ok_or_else(|| invalid("a jwks-url such as https://host/jwks.json"))?)
            }
            None if fields.keys.is_empty() => {
                let expected =
                    "keys or a jwks-url, or an issuer that is a URL, for OpenID discovery";
                Some(KeySource::discovery(&fields.issuer).ok_or_else(|| invalid(expected))?)
            }
            None => None,
        };

        Ok(Self {
            name: fields.issuer,
            audience,
            keys: fields.keys,
            key_source,
            token_header: fields.token_header,
            is_catena: false,
            is_application: fields.application,
            has_plain_subjects: true,
            all_names: Vec::new(),
            claim_names: ClaimNames {
                audience: fields.audience_claim,
                subject: fields.subject_claim,
                scopes: fields.scope_claims,
            },
        })
    }
}

impl Issuer {
    /// The key that signs new tokens.
    pub(crate) fn signing_key(&self) -> Option<&Key> {
        self.keys
            .iter()
            .find(|key| key.signing.is_some() && !self.is_application)
    }

    /// The id of a user, which no subject of another issuer has.
    pub(crate) fn user_id(&self, subject: &str) -> String {
        if self.has_plain_subjects && !self.imitates_prefix(subject) {
            subject.to_owned()
        } else {
            with_prefix(&self.name, subject)
        }
    }

    /// Whether a subject begins like an id with a prefix. It then needs a prefix itself.
    pub(crate) fn imitates_prefix(&self, subject: &str) -> bool {
        self.all_names.iter().any(|name| has_prefix(subject, name))
    }

    /// Whether a token with this claim `iss` can be of this issuer. A missing claim is empty.
    pub(crate) fn is_named(&self, iss: &str) -> bool {
        self.name == iss || (self.is_application && iss.is_empty())
    }
}
