//! Signs new tokens.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use catena_middleware::{Error, Result};
use rand::Rng;
use serde_json::{Value, json};

use super::claims::{ACCOUNT_GENERATION, ISSUED_MS, OAUTH_SCOPE_CLAIMS, SUBJECT_GENERATION};
use crate::{
    AuthSettings,
    clock::{now, now_ms},
    revocation::TokenGenerations,
    settings::Issuer,
};

/// The longest token that is signed. Many servers and proxies refuse longer headers.
const TOKEN_BYTES_MAX: usize = 8 << 10;

impl AuthSettings {
    /// Signs a token for a program that does not log in, such as one that reads `/metrics`. Fails if
    /// the token has no subject, or would be longer than 8 KiB.
    pub fn sign(&self, subject: &str, scopes: &[String], ttl: Duration) -> Result<String> {
        self.sign_for_login(subject, scopes, ttl, None, None)
    }

    /// `session` is the claim `sid`.
    pub(crate) fn sign_for_login(
        &self,
        subject: &str,
        scopes: &[String],
        ttl: Duration,
        session: Option<String>,
        generations: Option<TokenGenerations>,
    ) -> Result<String> {
        let unusable = |message: String| Error::new(500, "TOKEN_UNUSABLE", message);
        if subject.is_empty() {
            return Err(unusable("the subject must not be empty".to_owned()));
        }

        let no_key = || Error::internal("the settings have no private key");
        let (issuer, key) = self.signing_key().ok_or_else(no_key)?;
        let signing = key.signing.as_ref().ok_or_else(no_key)?;
        let now = now();
        let ttl = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        let mut id = [0; 16];
        rand::rng().fill_bytes(&mut id);

        let mut claims = json!({
            "iss": issuer.name,
            "aud": issuer.audience,
            "sub": subject,
            "exp": now.saturating_add(ttl),
            "iat": now,
            "jti": BASE64_URL_SAFE_NO_PAD.encode(id),
        });

        claims[ISSUED_MS] = json!(now_ms());
        if let Some(generations) = generations {
            claims[ACCOUNT_GENERATION] = json!(generations.account);
            claims[SUBJECT_GENERATION] = json!(generations.subject);
        }
        if let Some(session) = session {
            claims["sid"] = json!(session);
        }
        write_named_claims(&mut claims, issuer, subject, scopes);

        let (algorithm, key_id) = (key.verifying.algorithm(), json!(key.id));
        let header = format!(r#"{{"typ":"JWT","alg":"{algorithm}","kid":{key_id}}}"#);
        let parts = [header, claims.to_string()].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
        let message = parts.join(".");
        let signature = signing.sign(message.as_bytes());
        let signature = signature.ok_or_else(|| Error::internal("cannot sign a token"))?;
        let token = format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature));
        match token.len() {
            ..=TOKEN_BYTES_MAX => Ok(token),
            bytes => Err(unusable(format!(
                "the token would have {bytes} bytes, but can have at most {TOKEN_BYTES_MAX}: use fewer or shorter scopes"
            ))),
        }
    }
}

/// Adds the claims whose names depend on the issuer.
fn write_named_claims(claims: &mut Value, issuer: &Issuer, subject: &str, scopes: &[String]) {
    let names = &issuer.claim_names;
    if let Some(name) = &names.audience {
        claims[name] = json!(issuer.audience);
    }
    if let Some(name) = &names.subject {
        claims[name] = json!(subject);
    }

    // A list is preferred, because it keeps a name with spaces in one piece.
    let mut names = names.scopes.iter().map(String::as_str);
    match names
        .clone()
        .find(|name| !OAUTH_SCOPE_CLAIMS.contains(name))
    {
        Some(name) => claims[name] = json!(scopes),
        None => claims[names.next().unwrap_or("scope")] = json!(scopes.join(" ")),
    }
}
