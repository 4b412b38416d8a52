//! The header and the claims of a token.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde::{
    Deserialize,
    de::{self, DeserializeOwned},
};
use serde_json::{Map, Value};

use super::InvalidToken;
use crate::{
    all_claims::{find, scalar},
    revocation::{RevocationId, Stamp, TokenGenerations},
    settings::{ClaimNames, Issuer},
};

/// The names that issuers have for the scopes of OAuth 2. Spaces separate the scopes in these
/// claims. In other claims they do not, so that a role "not admin" does not grant `admin`.
pub(super) const OAUTH_SCOPE_CLAIMS: [&str; 3] = ["scope", "scp", "scopes"];

/// The claim with `iat` in milliseconds. A token that is signed right after a revocation must be valid.
pub(super) const ISSUED_MS: &str = "catena_iat_ms";

/// The claim with the generation that the account had at the login.
pub(super) const ACCOUNT_GENERATION: &str = "catena_gen";

/// The claim with the generation of the subject's last revocation before the login.
pub(super) const SUBJECT_GENERATION: &str = "catena_sub_gen";

/// The header. Fields that contain a key or its URL, such as `jwk`, `jku` and `x5u`, are ignored:
/// only keys from the settings are trusted.
#[derive(Deserialize)]
pub(super) struct Header {
    pub(super) alg: String,
    pub(super) kid: Option<String>,
    pub(super) typ: Option<String>,
    /// Extensions that a recipient must support. This crate supports none.
    pub(super) crit: Option<de::IgnoredAny>,
}

/// The claims. Times are in seconds since 1970. A claim that is `null` counts as missing.
#[derive(Debug)]
pub(crate) struct Claims {
    /// Empty if it is missing.
    pub(crate) iss: String,
    pub(crate) exp: i64,
    pub(crate) nbf: Option<i64>,
    pub(crate) iat: Option<i64>,
    pub(crate) jti: Option<String>,
    /// The session that the token belongs to.
    pub(crate) sid: Option<String>,
    /// All claims, for those whose names depend on the issuer.
    pub(super) all: Map<String, Value>,
}

impl Claims {
    /// Fails if a claim that has the same name for all issuers is missing or has the wrong type.
    pub(super) fn new(all: Map<String, Value>) -> Result<Self, InvalidToken> {
        Ok(Self {
            iss: text(&all, "iss")?.unwrap_or_default(),
            exp: seconds(&all, "exp")?.ok_or_else(|| missing("exp"))?,
            nbf: seconds(&all, "nbf")?,
            iat: seconds(&all, "iat")?,
            jti: id(&all, "jti")?,
            sid: id(&all, "sid")?,
            all,
        })
    }

    /// Reads the claims of a token without checking its signature.
    pub(crate) fn unverified(token: &str) -> Option<Self> {
        let mut parts = token.split('.');
        Self::new(parse(parts.nth(1)?)?).ok()
    }

    /// The error if no issuer has the name in this token.
    pub(crate) fn unknown_issuer(&self) -> InvalidToken {
        if self.iss.is_empty() {
            missing("iss")
        } else {
            InvalidToken::not_accepted("iss", &self.iss)
        }
    }

    /// Checks that the token is meant for one of the `accepted` audiences.
    pub(super) fn check_audience(
        &self,
        names: &ClaimNames,
        accepted: &[String],
    ) -> Result<(), InvalidToken> {
        if accepted.is_empty() {
            return Ok(());
        }

        let has = |name| find(&self.all, name).is_some();
        let name = match &names.audience {
            Some(name) => name.as_str(),
            // Access tokens of Cognito have no `aud`.
            None if !has("aud") && has("client_id") => "client_id",
            None => "aud",
        };
        let audience = texts(&self.all, name)?;
        if audience.is_empty() {
            return Err(missing(name));
        }

        match accepted
            .iter()
            .any(|accepted| audience.contains(&accepted.as_str()))
        {
            true => Ok(()),
            false => Err(InvalidToken::not_accepted(name, &audience.join(", "))),
        }
    }

    pub(crate) fn sub(&self) -> Option<String> {
        scalar(&self.all, "sub")
    }

    /// Whom the token stands for.
    pub(super) fn subject(&self, issuer: &Issuer) -> Result<String, InvalidToken> {
        let name = issuer.claim_names.subject.as_deref().unwrap_or("sub");
        let subject = if issuer.is_application {
            scalar(&self.all, name)
        } else {
            text(&self.all, name)?
        };
        subject
            .filter(|subject| !subject.is_empty())
            .ok_or_else(|| missing(name))
    }

    /// The scopes in all claims that the settings name, or else in the first of the usual claims
    /// that has any.
    pub(super) fn scopes(&self, names: &ClaimNames) -> Result<Vec<String>, InvalidToken> {
        let mut scopes = Vec::new();
        for name in &names.scopes {
            scopes.extend(self.scopes_in(name)?);
        }
        for name in OAUTH_SCOPE_CLAIMS {
            if names.scopes.is_empty() && scopes.is_empty() {
                scopes = self.scopes_in(name)?;
            }
        }
        Ok(scopes)
    }

    fn scopes_in(&self, name: &str) -> Result<Vec<String>, InvalidToken> {
        let texts = texts(&self.all, name)?.into_iter();
        Ok(match OAUTH_SCOPE_CLAIMS.contains(&name) {
            true => texts
                .flat_map(str::split_whitespace)
                .map(str::to_owned)
                .collect(),
            false => texts.map(str::to_owned).collect(),
        })
    }

    /// The id that revokes this token.
    pub(crate) fn token_revocation_id(&self) -> Option<RevocationId> {
        self.revocation_id("jti", self.jti.as_deref()?)
    }

    /// The id that revokes all tokens of the session.
    pub(crate) fn session_revocation_id(&self) -> Option<RevocationId> {
        self.revocation_id("sid", self.sid.as_deref()?)
    }

    /// When Catena has signed the token. Tokens of 0.4.0 and of other issuers do not say.
    pub(crate) fn issued_ms(&self) -> Option<u64> {
        self.all.get(ISSUED_MS)?.as_u64()
    }

    /// The stamps for the account and for the subject, if Catena has signed the token.
    pub(super) fn subject_stamps(&self, subject: &str, issuer: &Issuer) -> Option<[Stamp; 2]> {
        let issued_secs = self.iat.filter(|_| issuer.is_catena);
        let issued_ms = self
            .issued_ms()
            .or(issued_secs.map(|secs| secs.unsigned_abs() * 1000))?;
        let by_time = TokenGenerations::at(issued_ms);
        Some(self.generations_or(by_time).stamps(subject))
    }

    pub(crate) fn generations_or(&self, default: TokenGenerations) -> TokenGenerations {
        let claim = |name| self.all.get(name).and_then(Value::as_u64);
        TokenGenerations {
            account: claim(ACCOUNT_GENERATION).unwrap_or(default.account),
            subject: claim(SUBJECT_GENERATION).unwrap_or(default.subject),
        }
    }

    fn revocation_id(&self, claim: &str, id: &str) -> Option<RevocationId> {
        (!id.is_empty()).then(|| RevocationId::new(claim, &self.iss, id))
    }
}

fn text(claims: &Map<String, Value>, name: &str) -> Result<Option<String>, InvalidToken> {
    match find(claims, name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.clone())),
        Some(_) => Err(InvalidToken::claim(name, "is not a string")),
    }
}

/// Applications also number their tokens and sessions.
fn id(claims: &Map<String, Value>, name: &str) -> Result<Option<String>, InvalidToken> {
    match find(claims, name) {
        Some(Value::Number(number)) => Ok(Some(number.to_string())),
        _ => text(claims, name),
    }
}

/// A string or a list of strings. Empty if the claim is missing.
fn texts<'a>(claims: &'a Map<String, Value>, name: &str) -> Result<Vec<&'a str>, InvalidToken> {
    let texts = match find(claims, name) {
        None => Some(Vec::new()),
        Some(Value::Array(values)) => values.iter().map(Value::as_str).collect(),
        Some(value) => value.as_str().map(|text| vec![text]),
    };
    texts.ok_or_else(|| InvalidToken::claim(name, "is neither a string nor a list of strings"))
}

/// A time, possibly with a fraction, which is dropped.
fn seconds(claims: &Map<String, Value>, name: &str) -> Result<Option<i64>, InvalidToken> {
    match find(claims, name).map(Value::as_f64) {
        None => Ok(None),
        // Larger numbers are not times. `as` would saturate.
        Some(Some(number)) if (0.0..1e12).contains(&number) => Ok(Some(number as i64)),
        Some(_) => Err(InvalidToken::claim(
            name,
            "is not a number of seconds since 1970",
        )),
    }
}

fn missing(name: &str) -> InvalidToken {
    InvalidToken::claim(name, "is missing or empty")
}

/// Decodes the header or the claims.
pub(super) fn parse<T: DeserializeOwned>(part: &str) -> Option<T> {
    let json = BASE64_URL_SAFE_NO_PAD.decode(part).ok()?;
    serde_json::from_slice(&json).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_tokens_and_sessions_can_be_numbers() {
        let all = serde_json::from_str(r#"{"exp":1,"jti":5,"sid":6}"#).unwrap();
        let claims = Claims::new(all).unwrap();
        assert_eq!(claims.jti.as_deref(), Some("5"));
        assert_eq!(claims.sid.as_deref(), Some("6"));
    }
}
