//! The keys, values and leases of revocations in the store.

use std::time::Duration;

use catena_client::{Kv, Result, pb::PutRequest, request};

use super::{RevocationId, Stamp};

/// The generation of a revocation that applies to all tokens with its id.
pub(super) const ALL_GENERATIONS: u64 = u64::MAX;

/// The shortest time for which a revocation is stored. Requests that run later with a
/// [`SavedIdentity`](crate::SavedIdentity) can wait for 24 hours, longer than their tokens are
/// valid.
const STORED_FOR_MIN: Duration = Duration::from_secs(25 * 60 * 60);

/// The longest time for which a revocation is stored: 285 years, the longest TTL of a lease.
pub(super) const STORED_FOR_MAX: Duration = Duration::from_secs(9_000_000_000);

pub(crate) fn prefix(namespace: &str) -> String {
    format!("/auth/v1/{namespace}/revoked/")
}

pub(super) fn key(prefix: &str, id: RevocationId) -> String {
    format!("{prefix}{}", id.to_key())
}

/// The generation in the value of a revocation.
pub(super) fn generation(value: &[u8]) -> u64 {
    let value: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
    value["generation"].as_u64().unwrap_or(ALL_GENERATIONS)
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

pub(crate) async fn put(kv: &dyn Kv, prefix: &str, id: RevocationId, ttl: Duration) -> Result<()> {
    let lease = match grant(kv, ttl.max(STORED_FOR_MIN)).await {
        // A full store of Catena still grants this TTL.
        Err(error) if error.is_no_space() => grant(kv, STORED_FOR_MAX).await?,
        granted => granted?,
    };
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
