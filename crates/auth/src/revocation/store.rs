//! The keys, values and leases of revocations in the store.

use std::time::Duration;

use catena_client::{
    Kv, Result,
    pb::{PutRequest, TxnRequest},
    request::{self, Operation},
};
use serde::{Deserialize, Serialize};

use super::{RevocationId, Stamp};
use crate::clock::now;

/// The generation of a revocation that applies to all tokens with its id.
const ALL_GENERATIONS: u64 = u64::MAX;

/// The shortest time for which a revocation is stored. Requests that run later with a
/// [`SavedIdentity`](crate::SavedIdentity) can wait for 24 hours, longer than their tokens are
/// valid.
const STORED_FOR_MIN: Duration = Duration::from_secs(25 * 60 * 60);

/// The longest time for which a revocation is stored: 285 years, the longest TTL of a lease.
pub(super) const STORED_FOR_MAX: Duration = Duration::from_secs(9_000_000_000);

/// The value of a revocation's key.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Revocation {
    /// Tokens with a lower generation are revoked.
    pub(crate) generation: u64,
    /// When a revocation of all generations ends, in seconds since 1970. 0.7.0 writes none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) expires: Option<i64>,
    /// Whose tokens these are, so that a restore can name them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<String>,
}

impl Revocation {
    /// A value that is not understood, such as the empty one of 0.7.0, revokes all generations.
    pub(crate) fn parse(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or(Self {
            generation: ALL_GENERATIONS,
            expires: None,
            subject: None,
        })
    }

    pub(super) fn to_value(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("numbers and strings can be serialised")
    }

    /// Whether [`remaining`](Self::remaining) has a result.
    pub(super) fn has_known_end(&self) -> bool {
        self.remaining(0).is_some()
    }

    /// How long it lasts after `now`. `None` if that is unknown.
    pub(super) fn remaining(&self, now: i64) -> Option<Duration> {
        if self.generation != ALL_GENERATIONS {
            return Some(STORED_FOR_MAX);
        }
        let secs = self.expires?.saturating_sub(now);
        Some(Duration::from_secs(secs.try_into().unwrap_or(0)))
    }
}

pub(crate) fn prefix(namespace: &str) -> String {
    format!("/auth/v1/{namespace}/revoked/")
}

pub(super) fn key(prefix: &str, id: RevocationId) -> String {
    format!("{prefix}{}", id.to_key())
}

/// The generation in the value of a revocation.
pub(super) fn generation(value: &[u8]) -> u64 {
    Revocation::parse(value).generation
}

impl RevocationId {
    /// The generation of its revocation in the store; 0 if it has none.
    pub(crate) async fn stored_generation(self, kv: &dyn Kv, prefix: &str) -> Result<u64> {
        let found = kv.range(request::get(key(prefix, self))).await?;
        Ok(found
            .kvs
            .first()
            .map_or(0, |kv| generation(&kv.view().value)))
    }
}

impl Stamp {
    /// Reads from the store whether the token is revoked. `prefix` is that of the revocations.
    pub(crate) async fn is_revoked(self, kv: &dyn Kv, prefix: &str) -> Result<bool> {
        Ok(self.generation < self.id.stored_generation(kv, prefix).await?)
    }
}

/// Revokes a token or a session for at least `ttl`.
pub(crate) async fn put(
    kv: &dyn Kv,
    prefix: &str,
    id: RevocationId,
    subject: Option<String>,
    ttl: Duration,
) -> Result<Revocation> {
    let ttl = ttl.clamp(STORED_FOR_MIN, STORED_FOR_MAX);
    let revocation = Revocation {
        generation: ALL_GENERATIONS,
        expires: Some(now().saturating_add_unsigned(ttl.as_secs())),
        subject,
    };
    let put = PutRequest {
        lease: grant_despite_quota(kv, ttl).await?,
        ..request::put(key(prefix, id), revocation.to_value())
    };
    kv.put(put).await?;
    Ok(revocation)
}

/// Writes a revocation again, unless the store has it or a later one. Returns whether it was written.
pub(super) async fn put_back(
    kv: &dyn Kv,
    key: String,
    revocation: &Revocation,
    ttl: Duration,
) -> Result<bool> {
    let found = kv.range(request::get(key.clone())).await?;
    let stored = found.kvs.first().map(|kv| kv.view());
    if stored.as_ref().map(|kv| generation(&kv.value)) >= Some(revocation.generation) {
        return Ok(false);
    }

    let lease = grant_despite_quota(kv, ttl).await?;
    let put = PutRequest {
        lease,
        ..request::put(key.clone(), revocation.to_value())
    };
    let revision = stored.map_or(0, |kv| kv.mod_revision);
    let txn = TxnRequest {
        compare: vec![request::modified_at(key, revision)],
        success: vec![put.op()],
        failure: Vec::new(),
    };

    let written = kv.txn(txn).await.map(|response| response.succeeded);
    let is_lease_unused = match &written {
        Ok(is_written) => !is_written,
        Err(error) => !error.is_unknown_outcome(),
    };
    if is_lease_unused {
        kv.lease_revoke(lease).await?;
    }
    written
}

async fn grant_despite_quota(kv: &dyn Kv, ttl: Duration) -> Result<i64> {
    match grant(kv, ttl).await {
        // A full store of Catena still grants this TTL.
        Err(error) if error.is_no_space() => grant(kv, STORED_FOR_MAX).await,
        granted => granted,
    }
}

/// Creates a lease, with the longest TTL if `ttl` exceeds that.
pub(crate) async fn grant(kv: &dyn Kv, ttl: Duration) -> Result<i64> {
    let ttl_secs = i64::try_from(ttl.min(STORED_FOR_MAX).as_secs()).unwrap_or(i64::MAX);
    Ok(kv.lease_grant(request::grant(ttl_secs)).await?.id)
}
