//! [`SavedIdentity`]: who sent a request that runs later, without the client's token.

use std::time::Duration;

use catena_middleware::{Error, Result};
use http::HeaderValue;
use serde::{Deserialize, Serialize};

use crate::{
    Authenticator, Identity, SCOPE_MISSING, TOKEN_INVALID,
    revocation::{RevocableToken, RevocationId, Stamp, TokenGenerations},
};

/// An identity in a form that can be stored. It contains no token: when the request runs, the
/// process signs a new token.
///
/// Whoever can write to the store can change a saved identity. That gives no additional access,
/// because the accounts and their scopes are in the store too.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct SavedIdentity {
    issuer: String,
    subject: String,
    scopes: Vec<String>,
    /// The id that revokes the client's token.
    token_id: Option<RevocationId>,
    /// The id that revokes the session of the token. Only tokens from a login have it.
    session_id: Option<RevocationId>,
    /// The stamps for the account and for the subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject_stamps: Option<[Stamp; 2]>,
}

impl Authenticator {
    /// Converts an identity to a form that the caller can store. Returns `None` unless the identity
    /// has the issuer for which this process signs tokens: the first one with a private key.
    pub fn save(&self, identity: &Identity) -> Option<SavedIdentity> {
        let settings = self.settings().ok()?;
        let (issuer, _key) = settings.signing_key()?;
        (issuer.name == identity.issuer()).then(|| SavedIdentity {
            issuer: identity.issuer().to_owned(),
            subject: identity.subject().to_owned(),
            scopes: identity.scopes().to_vec(),
            token_id: identity.claims().token_revocation_id,
            session_id: identity.claims().session_revocation_id,
            subject_stamps: identity.claims().subject_stamps,
        })
    }

    /// Signs a new token for a saved identity. Returns the identity in the token, and the header
    /// `Authorization` with the token, for calls to other services.
    ///
    /// The client's token may have expired meanwhile. Fails if it or its session was revoked, or if
    /// the account was deleted or replaced.
    pub async fn restore(
        &self,
        saved: &SavedIdentity,
        ttl: Duration,
    ) -> Result<(Identity, HeaderValue)> {
        let settings = self.settings()?;
        self.check(saved).await?;
        let generations = saved
            .subject_stamps
            .map(|[account, subject]| TokenGenerations {
                account: account.generation,
                subject: subject.generation,
            });
        let token =
            settings.sign_for_login(&saved.subject, &saved.scopes, ttl, None, generations)?;
        let identity = self.verify(&token).await?;
        if identity.issuer() != saved.issuer {
            // The new token has another issuer, for which the same name can mean another person.
            let cause = "the settings now sign tokens for another issuer";
            return Err(Error::of(&TOKEN_INVALID).with_source(cause));
        }
        let authorization = HeaderValue::try_from(format!("Bearer {token}"));
        Ok((identity, authorization.map_err(Error::internal)?))
    }

    /// Checks that the client still has the rights in a saved identity.
    async fn check(&self, saved: &SavedIdentity) -> Result<()> {
        self.check_account(saved).await?;

        let token = RevocableToken::new(saved.token_id, saved.session_id, saved.subject_stamps);
        for stamp in token.stamps() {
            if self.revocations().is_revoked(stamp).await? {
                return Err(Error::of(&TOKEN_INVALID).with_source("the token was revoked"));
            }
        }
        Ok(())
    }

    async fn check_account(&self, saved: &SavedIdentity) -> Result<()> {
        if saved.session_id.is_none() || !self.has_login() {
            // The token was not issued for an account.
            return Ok(());
        }
        let account = self.logins().account(&saved.subject).await?;
        let deleted = || Error::of(&TOKEN_INVALID).with_source("the account was deleted");
        let account = account.ok_or_else(deleted)?;
        let mut scopes = saved.scopes.iter();
        match scopes.all(|scope| account.scopes.contains(scope)) {
            true => Ok(()),
            false => Err(Error::of(&SCOPE_MISSING).with_source("the account has lost a scope")),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_saved_identity_contains_no_token() {
        let saved = SavedIdentity {
            issuer: "shop".to_owned(),
            subject: "ann".to_owned(),
            scopes: vec!["admin".to_owned()],
            token_id: None,
            session_id: None,
            subject_stamps: None,
        };
        let stored = serde_json::to_value(&saved).unwrap();
        let expected = json!({
            "issuer": "shop", "subject": "ann", "scopes": ["admin"], "token_id": null, "session_id": null,
        });
        assert_eq!(stored, expected);
    }
}
