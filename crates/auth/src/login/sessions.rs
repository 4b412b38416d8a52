//! [`Sessions`]: the sessions of clients that have logged in, and their refresh tokens.
//!
//! A session is a key `/auth/v1/{namespace}/sessions/{id}` with the hash of its current refresh
//! token. Each refresh replaces the token. If an old token is used again, it has been copied, and
//! it is unknown which client may use it. So the session ends.

use std::{sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use catena_client::{
    Kv, Result,
    pb::{DeleteRangeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest},
    request::{self, Operation},
};
use rand::Rng;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

/// The bytes of a session's id.
const ID_BYTES: usize = 16;

/// The bytes of the secret part of a refresh token.
const SECRET_BYTES: usize = 32;

pub(super) struct Sessions {
    kv: Arc<dyn Kv>,
    prefix: String,
}

/// The value of a session's key.
#[derive(Deserialize, Serialize)]
struct StoredSession {
    /// The name of the account.
    subject: String,
    #[serde(flatten)]
    account: AccountVersion,
    /// The hash of the current refresh token.
    secret: String,
    /// The number of refreshes, by which regions find the newest copy. Sessions of 0.3.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    generation: Option<u64>,
}

/// Identifies what was written for an account. It changes with each new password.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct AccountVersion {
    /// The revision of the account's key, which differs between the stores of regions. 0.3.0 has only this.
    pub(super) account_revision: i64,
    /// A hash of the password's hash, which has a random salt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) account_hash: Option<String>,
    /// The generation of the subject at the login. 0.5.0 writes the time instead, and 0.4.0 nothing.
    #[serde(default, rename = "login_ms", skip_serializing_if = "is_zero")]
    pub(super) subject_generation: u64,
    /// A recovered account has its old hash, but a new generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) account_generation: Option<u64>,
}

fn is_zero(generation: &u64) -> bool {
    *generation == 0
}

/// A session with a new refresh token.
pub(super) struct Session {
    pub(super) id: String,
    pub(super) subject: String,
    pub(super) account: AccountVersion,
    generation: Option<u64>,
    pub(super) refresh_token: String,
}

/// The result of using a refresh token.
pub(super) enum RefreshOutcome {
    /// It was the current one, and is replaced.
    Session(Session),
    /// It was replaced earlier. The caller must end the session with this id.
    Reused { id: String },
    /// It belongs to no session.
    Unknown,
}

impl Sessions {
    pub(super) fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self {
            kv,
            prefix: prefix(namespace),
        }
    }

    /// Starts a session.
    pub(super) async fn start(
        &self,
        subject: &str,
        account: AccountVersion,
        ttl: Duration,
    ) -> Result<Session> {
        let id = random::<ID_BYTES>();
        let session = Session::new(id, subject.to_owned(), account, Some(0));
        let put = self.put(&session, ttl).await?;
        self.kv.put(put).await?;
        Ok(session)
    }

    /// Replaces a refresh token.
    pub(super) async fn refresh(&self, token: &str, ttl: Duration) -> Result<RefreshOutcome> {
        let Some((id, secret)) = token.split_once('.') else {
            return Ok(RefreshOutcome::Unknown);
        };

        let key = format!("{}{id}", self.prefix);
        let response = self.kv.range(request::get(key.clone())).await?;
        let Some(kv) = response.kvs.first().map(|kv| kv.view()) else {
            return Ok(RefreshOutcome::Unknown);
        };
        let Ok(stored) = serde_json::from_slice::<StoredSession>(&kv.value) else {
            return Ok(RefreshOutcome::Unknown);
        };

        let id = id.to_owned();
        // The time for comparing hashes reveals nothing about the secret.
        if hash(secret) == stored.secret {
            let generation = stored.generation.map(|it| it.saturating_add(1));
            let session = Session::new(id.clone(), stored.subject, stored.account, generation);
            let put = self.put(&session, ttl).await?;
            let new_lease = put.lease;

            let txn = TxnRequest {
                compare: vec![request::modified_at(key.clone(), kv.mod_revision)],
                success: vec![put.op()],
                failure: Vec::new(),
            };
            let is_replaced = self.kv.txn(txn).await?.succeeded;
            // The lease without a key would stay in the store until it expires.
            let unused_lease = if is_replaced { kv.lease } else { new_lease };
            let _ignored = self.kv.lease_revoke(unused_lease).await;

            if is_replaced {
                return Ok(RefreshOutcome::Session(session));
            }
        }
        Ok(RefreshOutcome::Reused { id })
    }

    /// Ends a session, so that its refresh token stops working.
    pub(super) async fn end(&self, id: &str) -> Result<()> {
        delete_session(&*self.kv, format!("{}{id}", self.prefix)).await
    }

    /// The request that stores a session, with a new lease.
    async fn put(&self, session: &Session, ttl: Duration) -> Result<PutRequest> {
        let ttl_secs = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        let lease = self.kv.lease_grant(request::grant(ttl_secs)).await?.id;
        let (_, secret) = session.refresh_token.split_once('.').unwrap_or_default();
        let stored = StoredSession {
            subject: session.subject.clone(),
            account: session.account.clone(),
            secret: hash(secret),
            generation: session.generation,
        };
        let value = serde_json::to_vec(&stored).expect("strings can be serialised");
        Ok(PutRequest {
            lease,
            ..request::put(format!("{}{}", self.prefix, session.id), value)
        })
    }
}

impl Session {
    fn new(id: String, subject: String, account: AccountVersion, generation: Option<u64>) -> Self {
        let refresh_token = format!("{id}.{}", random::<SECRET_BYTES>());
        Self {
            id,
            subject,
            account,
            generation,
            refresh_token,
        }
    }
}

/// The key of the session whose [`public_id`] is `id`, and the time for which a refresh extends it.
pub(super) async fn find_session(
    kv: &dyn Kv,
    namespace: &str,
    id: &str,
) -> Result<Option<(Bytes, Duration)>> {
    let prefix = prefix(namespace);
    // The keys cannot be computed from the hash, so all of them are read.
    let keys = RangeRequest {
        keys_only: true,
        ..request::get_prefix(prefix.clone())
    };

    for found in kv.range(keys).await?.kvs {
        let found = found.view();
        let own_id = found
            .key
            .strip_prefix(prefix.as_bytes())
            .unwrap_or_default();
        if std::str::from_utf8(own_id).is_ok_and(|own_id| public_id(own_id) == id) {
            let lease = LeaseTimeToLiveRequest {
                id: found.lease,
                keys: false,
            };
            let secs = kv.lease_time_to_live(lease).await?.granted_ttl;
            return Ok(Some((
                found.key,
                Duration::from_secs(secs.try_into().unwrap_or(0)),
            )));
        }
    }
    Ok(None)
}

fn prefix(namespace: &str) -> String {
    format!("/auth/v1/{namespace}/sessions/")
}

/// Deletes the key of a session, and its lease.
pub(super) async fn delete_session(kv: &dyn Kv, key: impl Into<Bytes>) -> Result<()> {
    let delete = DeleteRangeRequest {
        prev_kv: true,
        ..request::delete(key)
    };
    let deleted = kv.delete_range(delete).await?;
    if let Some(found) = deleted.prev_kvs.first() {
        // Without the key, the lease would stay in the store until it expires.
        let _ignored = kv.lease_revoke(found.view().lease).await;
    }
    Ok(())
}

/// The id of a session in access tokens. It is a hash of the session's own id, which is part of the
/// refresh token: with that id, any service that gets an access token could end the session.
pub(super) fn public_id(id: &str) -> String {
    hash(id)
}

fn random<const BYTES: usize>() -> String {
    let mut bytes = [0; BYTES];
    rand::rng().fill_bytes(&mut bytes);
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) fn hash(secret: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, secret.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_of_the_previous_release_keeps_its_format() {
        let text = r#"{"subject":"ann","account_revision":7,"secret":"x"}"#;
        let stored: StoredSession = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&stored).unwrap(), text);
    }
}
