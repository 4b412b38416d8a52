//! [`ProgramTokens`]: the list of the tokens that `catena ctl auth token` has signed.

use std::{sync::Arc, time::Duration};

use catena_client::{
    Kv,
    pb::{PutRequest, TxnRequest},
    request,
};
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::{
    AuthSettings, TOKEN_INVALID,
    clock::now,
    reasons::store_error,
    revocation::{
        self, ATTEMPTS_MAX, RevocationId, SubjectRevocation, TokenGenerations, contention,
    },
    token::{Claims, LEEWAY_SECS},
};

/// The description of a token. It does not contain the token.
#[derive(Debug, Deserialize, Serialize)]
pub struct ProgramToken {
    /// The claim `jti`.
    pub id: String,
    issuer: String,
    /// The name of the program.
    pub subject: String,
    /// What the token permits.
    pub scopes: Vec<String>,
    /// When it was signed, in milliseconds since 1970.
    pub issued_ms: u64,
    /// When it expires, in seconds since 1970.
    pub expires: i64,
    /// 0.5.0 writes none.
    generations: Option<TokenGenerations>,
}

impl ProgramToken {
    pub(crate) fn revocation_id(&self) -> RevocationId {
        RevocationId::new("jti", &self.issuer, &self.id)
    }

    /// How much longer the token is accepted.
    fn ttl(&self) -> Duration {
        let secs = self
            .expires
            .saturating_add(LEEWAY_SECS)
            .saturating_sub(now());
        Duration::from_secs(secs.max(1).unsigned_abs())
    }
}

/// The descriptions at `/auth/v1/{namespace}/tokens/{id}`. Each expires with its token.
pub struct ProgramTokens {
    kv: Arc<dyn Kv>,
    prefix: String,
    revocations: String,
}

impl ProgramTokens {
    /// The tokens of a namespace.
    pub fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self {
            kv,
            prefix: format!("/auth/v1/{namespace}/tokens/"),
            revocations: revocation::prefix(namespace),
        }
    }

    /// Signs a token that exactly the later revocations apply to, whatever the clocks say.
    pub async fn sign(
        &self,
        settings: &AuthSettings,
        subject: &str,
        scopes: &[String],
        ttl: Duration,
    ) -> Result<String> {
        let stored = |id: RevocationId| id.stored_generation(&*self.kv, &self.revocations);
        let generations = TokenGenerations {
            account: stored(RevocationId::of_account(subject))
                .await
                .map_err(store_error)?,
            subject: stored(RevocationId::of_subject(subject))
                .await
                .map_err(store_error)?,
        };
        settings.sign_for_login(subject, scopes, ttl, None, Some(generations))
    }

    /// The claim `sub` of a token, whose signature is not checked.
    pub fn subject_of(token: &str) -> Option<String> {
        Claims::unverified(token)?.sub()
    }

    /// Adds a token that was signed for this subject and these scopes.
    pub async fn add(&self, token: &str, subject: &str, scopes: &[String]) -> Result<()> {
        let claims = Claims::unverified(token).ok_or_else(|| Error::of(&TOKEN_INVALID))?;
        let issued_ms = claims.issued_ms().unwrap_or_default();
        let token = ProgramToken {
            issued_ms,
            generations: Some(claims.generations_or(TokenGenerations::at(issued_ms))),
            id: claims.jti.unwrap_or_default(),
            issuer: claims.iss,
            subject: subject.to_owned(),
            scopes: scopes.to_vec(),
            expires: claims.exp,
        };

        let value = serde_json::to_vec(&token).map_err(Error::internal)?;
        let lease = revocation::grant(&*self.kv, token.ttl()).await;
        let put = PutRequest {
            lease: lease.map_err(store_error)?,
            ..request::put(format!("{}{}", self.prefix, token.id), value)
        };
        self.kv.put(put).await.map(drop).map_err(store_error)
    }

    /// The tokens that are not revoked, by subject and age. With `subject`, only its tokens.
    pub async fn list(&self, subject: Option<&str>) -> Result<Vec<ProgramToken>> {
        let found = self
            .kv
            .range(request::get_prefix(self.prefix.clone()))
            .await;

        let mut tokens = Vec::new();
        for entry in found.map_err(store_error)?.kvs {
            if let Ok(token) = serde_json::from_slice::<ProgramToken>(&entry.view().value)
                && subject.is_none_or(|subject| subject == token.subject)
                && !self.is_revoked(&token).await?
            {
                tokens.push(token);
            }
        }
        tokens.sort_by_cached_key(|token| (token.subject.clone(), token.issued_ms));
        Ok(tokens)
    }

    async fn is_revoked(&self, token: &ProgramToken) -> Result<bool> {
        let by_time = TokenGenerations::at(token.issued_ms);
        let [account, subject] = token.generations.unwrap_or(by_time).stamps(&token.subject);

        for stamp in [token.revocation_id().at(0), account, subject] {
            let found = stamp.is_revoked(&*self.kv, &self.revocations);
            if found.await.map_err(store_error)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Revokes all tokens and sessions that a subject has got so far, also those that are not in the
    /// list. Returns how many were in the list.
    pub async fn revoke_subject(&self, subject: &str) -> Result<usize> {
        let (kv, prefix) = (&*self.kv, &self.revocations);
        let listed = self.list(Some(subject)).await?;
        // A revocation by id depends on no clock.
        for token in &listed {
            let owner = Some(subject.to_owned());
            let revoked = revocation::put(kv, prefix, token.revocation_id(), owner, token.ttl());
            revoked.await.map_err(store_error)?;
        }

        let id = RevocationId::of_subject(subject);
        for _ in 0..ATTEMPTS_MAX {
            let revocation = SubjectRevocation::prepare(kv, prefix, id, subject, 0).await;
            let written = revocation
                .map_err(store_error)?
                .commit(kv, TxnRequest::default());
            if written.await.map_err(store_error)? {
                return Ok(listed.len());
            }
        }
        Err(contention())
    }
}
