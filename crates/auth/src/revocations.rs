//! Revoked tokens, which all processes share through the store.
//!
//! A revocation is a key below `/auth/v1/{namespace}/revoked/`, with a lease that ends after the
//! token has expired. Every process watches these keys. As soon as the event arrives, the process
//! refuses the token, and ends the streams that were opened with it. While the store cannot be
//! reached, the known revocations stay in effect. A process that starts in this time takes them from its
//! cache file, or from a member without a quorum. If it has neither, it cannot check tokens yet.
//!
//! A key without a value revokes all tokens with its id. A key with a generation revokes only the
//! earlier ones: see [`subject_revocation`](crate::subject_revocation).

use std::{path::PathBuf, sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use catena_client::{Kv, Result, pb::PutRequest, request};
use catena_middleware::Error;
use catena_util::task::spawn;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    AUTH_NOT_READY, TOKEN_EXPIRED, TOKEN_INVALID,
    clock::now,
    login::{delete_session, find_session},
    reasons::store_error,
    revocation_watcher::RevocationWatcher,
    revoked_ids::RevokedIds,
    token::{Claims, LEEWAY_SECS},
};

/// How long the first requests of a process wait for the revocations. It is below their own timeout.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The generation of a revocation that applies to all tokens with its id.
pub(crate) const ALL_GENERATIONS: u64 = u64::MAX;

/// The length of the hash. With 128 bits, no two tokens get the same id.
const ID_BYTES: usize = 16;

/// The shortest time for which a revocation is stored. Requests that run later with a
/// [`SavedIdentity`](crate::SavedIdentity) can wait for 24 hours, longer than their tokens are
/// valid.
const STORED_FOR_MIN: Duration = Duration::from_secs(25 * 60 * 60);

/// The longest time for which a revocation is stored: 285 years, the longest TTL of a lease.
pub(crate) const STORED_FOR_MAX: Duration = Duration::from_secs(9_000_000_000);

/// Identifies what is revoked: one token, or the tokens of a session, an account or a subject.
///
/// It is a hash, because ids that other issuers choose can be long and contain any characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize)]
pub(crate) struct RevocationId([u8; ID_BYTES]);

impl RevocationId {
    /// `kind` is the name of the claim that contains the id: `jti` or `sid`.
    pub(crate) fn new(kind: &str, issuer: &str, id: &str) -> Self {
        let mut hash = Context::new(&SHA256);
        for part in [kind, issuer, id] {
            // With the lengths, different parts never give the same input.
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part.as_bytes());
        }
        let mut bytes = [0; ID_BYTES];
        bytes.copy_from_slice(&hash.finish().as_ref()[..ID_BYTES]);
        Self(bytes)
    }

    /// The id with which a change of an account revokes its tokens.
    pub(crate) fn of_account(name: &str) -> Self {
        Self::new("account", "", name)
    }

    /// The id with which an operator revokes the tokens of a subject.
    pub(crate) fn of_subject(subject: &str) -> Self {
        Self::new("sub", "", subject)
    }

    /// The stamp of a token of this generation.
    pub(crate) fn at(self, generation: u64) -> Stamp {
        Stamp {
            id: self,
            generation,
        }
    }

    pub(crate) fn from_key(text: &[u8]) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        bytes.try_into().ok().map(Self)
    }
}

/// One way to revoke a token: with a revocation that has this id and a higher generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Stamp {
    pub(crate) id: RevocationId,
    pub(crate) generation: u64,
}

impl Stamp {
    /// Reads from the store whether the token is revoked. `prefix` is that of the revocations.
    pub(crate) async fn is_revoked(self, kv: &dyn Kv, prefix: &str) -> Result<bool> {
        let found = kv.range(request::get(key(prefix, self.id))).await?;
        let stored = found.kvs.first().map(|kv| generation(&kv.view().value));
        Ok(stored.is_some_and(|stored| self.generation < stored))
    }
}

/// The generation in the value of a revocation.
pub(crate) fn generation(value: &[u8]) -> u64 {
    let value: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
    value["generation"].as_u64().unwrap_or(ALL_GENERATIONS)
}

/// The revocations in the store, and a copy in memory that follows their changes.
pub(crate) struct Revocations {
    kv: Arc<dyn Kv>,
    prefix: String,
    revoked: Arc<RevokedIds>,
    /// Cancelled when requests need not wait for the first read.
    first_read: CancellationToken,
    _watcher: AbortOnDropHandle<()>,
}

impl Revocations {
    pub(crate) fn watch(kv: Arc<dyn Kv>, namespace: &str, cache_file: Option<PathBuf>) -> Self {
        let prefix = prefix(namespace);
        let revoked: Arc<RevokedIds> = Arc::default();
        let first_read = CancellationToken::new();
        let watcher = RevocationWatcher {
            kv: kv.clone(),
            prefix: prefix.clone(),
            revoked: revoked.clone(),
            first_read: first_read.clone(),
            is_first_read: true,
            changed: Arc::default(),
        };
        Self {
            kv,
            prefix,
            revoked,
            first_read,
            _watcher: AbortOnDropHandle::new(spawn(watcher.run(cache_file))),
        }
    }

    /// Keeps a process that has just started from accepting revoked tokens. If the store does not answer
    /// in time, an older copy of the revocations is enough.
    pub(crate) async fn wait_for_first_read(&self) -> Result<(), Error> {
        if self.first_read.is_cancelled() {
            return Ok(());
        }
        let _store_is_down = timeout(FIRST_READ_TIMEOUT, self.first_read.cancelled()).await;
        if !self.revoked.is_loaded() {
            let cause = "the revoked tokens have not been read from the store yet";
            return Err(Error::of(&AUTH_NOT_READY).with_source(cause));
        }
        self.first_read.cancel();
        Ok(())
    }

    /// The copy in memory.
    pub(crate) fn revoked_ids(&self) -> &Arc<RevokedIds> {
        &self.revoked
    }

    /// Reads from the store whether an id is revoked. This does not depend on the copy in memory,
    /// which is empty until the revocations are first read.
    pub(crate) async fn is_stored(&self, stamp: Stamp) -> Result<bool> {
        stamp.is_revoked(&*self.kv, &self.prefix).await
    }

    /// Revokes a token or a session for at least `ttl`. Its tokens must expire within this time.
    pub(crate) async fn add(&self, id: RevocationId, ttl: Duration) -> Result<()> {
        put(&*self.kv, &self.prefix, id, ttl).await?;
        // This process refuses the tokens at once, before it receives the event.
        self.revoked.insert(id, ALL_GENERATIONS);
        Ok(())
    }
}

/// Revokes a token in all processes. If it belongs to a session, all tokens of the session are
/// revoked, and the session ends.
///
/// The signature of the token is not checked: whoever can write to the store may revoke any token.
pub async fn revoke(
    kv: &dyn Kv,
    namespace: &str,
    token: &str,
) -> Result<(), catena_middleware::Error> {
    let invalid = |cause: &'static str| Error::of(&TOKEN_INVALID).with_source(cause);
    let claims = Claims::unverified(token).ok_or_else(|| invalid("it is not a JSON Web Token"))?;
    let id = claims
        .session_revocation_id()
        .or_else(|| claims.token_revocation_id());
    let id = id.ok_or_else(|| {
        invalid("it cannot be revoked, because it has neither an id (`jti`) nor a session (`sid`)")
    })?;
    let mut expiry = claims.exp;
    if claims.sid.is_some() {
        // The session may have newer tokens, which are valid for as long as this one was.
        let lifetime = claims.exp.saturating_sub(claims.iat.unwrap_or(claims.exp));
        expiry = expiry.max(now().saturating_add(lifetime));
    }
    let ttl_secs = expiry.saturating_add(LEEWAY_SECS).saturating_sub(now());
    let ttl_secs = u64::try_from(ttl_secs).map_err(|_negative| Error::of(&TOKEN_EXPIRED))?;
    let session = match &claims.sid {
        Some(session) => find_session(kv, namespace, session)
            .await
            .map_err(store_error)?,
        None => None,
    };
    // The revocation outlives the copies of the session in other regions.
    let ttl = Duration::from_secs(ttl_secs)
        .saturating_add(session.as_ref().map_or(Duration::ZERO, |(_, ttl)| *ttl));
    put(kv, &prefix(namespace), id, ttl)
        .await
        .map_err(store_error)?;
    match session {
        Some((key, _)) => delete_session(kv, key).await.map_err(store_error),
        None => Ok(()),
    }
}

pub(crate) fn prefix(namespace: &str) -> String {
    format!("/auth/v1/{namespace}/revoked/")
}

pub(crate) fn key(prefix: &str, id: RevocationId) -> String {
    format!("{prefix}{}", BASE64_URL_SAFE_NO_PAD.encode(id.0))
}

pub(crate) async fn put(kv: &dyn Kv, prefix: &str, id: RevocationId, ttl: Duration) -> Result<()> {
    let lease = grant(kv, ttl.max(STORED_FOR_MIN)).await?;
    let put = PutRequest {
        lease,
        ..request::put(key(prefix, id), "")
    };
    kv.put(put).await?;
    Ok(())
}

/// Creates a lease, with the longest TTL if `ttl` exceeds that.
pub(crate) async fn grant(kv: &dyn Kv, ttl: Duration) -> Result<i64> {
    let ttl_secs = i64::try_from(ttl.min(STORED_FOR_MAX).as_secs()).unwrap_or(i64::MAX);
    Ok(kv.lease_grant(request::grant(ttl_secs)).await?.id)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use catena_client::{Options, Remote};
    use tokio::sync::mpsc;
    use tracing::{
        Event, Level, Metadata, Subscriber,
        span::{Attributes, Id, Record},
    };

    use super::*;

    /// Sends the level of each log line of the watcher.
    struct LogLevels(mpsc::Sender<Level>);

    impl Subscriber for LogLevels {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            metadata.target() == "catena_auth::revocation_watcher"
        }

        fn event(&self, event: &Event<'_>) {
            let _full = self.0.try_send(*event.metadata().level());
        }

        fn new_span(&self, _span: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _span: &Id, _values: &Record<'_>) {}

        fn record_follows_from(&self, _span: &Id, _follows: &Id) {}

        fn enter(&self, _span: &Id) {}

        fn exit(&self, _span: &Id) {}
    }

    #[tokio::test]
    async fn a_silent_store_is_logged_and_tokens_are_refused() {
        // Connections are accepted by the system, but nobody responds.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", silent.local_addr().unwrap());
        let options = Options {
            request_timeout: Duration::from_millis(10),
            ..Options::default()
        };
        let store = Remote::connect(&[endpoint], options).unwrap();
        let (sender, mut levels) = mpsc::channel(10);
        let _guard = tracing::subscriber::set_default(LogLevels(sender));
        let revocations = Revocations::watch(Arc::new(store), "default", None);
        assert_eq!(levels.recv().await, Some(Level::WARN));
        let refusal = revocations.wait_for_first_read().await.unwrap_err();
        assert!(refusal.is(&AUTH_NOT_READY));
    }
}
