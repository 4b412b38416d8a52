//! Signs new tokens.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use catena_middleware::{Error, Result};
use jsonwebtoken::Header;
use rand::RngCore;

use super::{Claims, Scopes, verify::TOKEN_BYTES_MAX};
use crate::{AuthSettings, authenticator::now};

impl AuthSettings {
    /// Signs a token for a program that does not log in, such as one that reads `/metrics`. Fails if
    /// the token would be refused, because it has no subject or is too long.
    pub fn sign(&self, subject: &str, scopes: &[String], ttl: Duration) -> Result<String> {
        self.sign_for_session(subject, scopes, ttl, None)
    }

    /// `session` is the claim `sid`.
    pub(crate) fn sign_for_session(
        &self,
        subject: &str,
        scopes: &[String],
        ttl: Duration,
        session: Option<String>,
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
        let claims = Claims {
            iss: issuer.name.clone(),
            aud: issuer.audience.clone(),
            sub: subject.to_owned(),
            exp: now.saturating_add(ttl),
            nbf: None,
            iat: Some(now),
            jti: Some(BASE64_URL_SAFE_NO_PAD.encode(id)),
            sid: session,
            scope: Scopes(scopes.to_vec()),
            scp: Scopes::default(),
            scopes: Scopes::default(),
        };
        let mut header = Header::new(key.algorithm);
        header.kid = Some(key.id.clone());
        let token = jsonwebtoken::encode(&header, &claims, signing).map_err(Error::internal)?;
        match token.len() {
            ..=TOKEN_BYTES_MAX => Ok(token),
            bytes => Err(unusable(format!(
                "the token would have {bytes} bytes, but gateways accept at most {TOKEN_BYTES_MAX}: use fewer or shorter scopes"
            ))),
        }
    }
}
