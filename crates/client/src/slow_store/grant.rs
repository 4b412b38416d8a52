//! Grants that can be retried, because the client chooses the id of the lease.

use catena_api::errors;

use crate::{Kv, Result, pb::LeaseGrantRequest};

/// Ids are as long as those that a store chooses. Discovery recognises keys of go-zero by that.
const LEASE_ID_MIN: i64 = 1 << 60;

/// A random id for a lease.
pub fn new_lease_id() -> i64 {
    rand::random_range(LEASE_ID_MIN..i64::MAX)
}

/// Grants a lease, unless an earlier attempt has done so, and returns its TTL in seconds. A part of
/// the TTL may have passed, so renew the lease at once.
pub async fn grant_once(kv: &dyn Kv, id: i64, ttl_secs: i64) -> Result<i64> {
    let request = LeaseGrantRequest { id, ttl: ttl_secs };

    // The lease of an earlier attempt must not expire while this grant waits for a slow disk.
    let (granted, _absent_at_first) = tokio::join!(kv.lease_grant(request), kv.lease_renew(id));
    match granted {
        Ok(granted) => Ok(granted.ttl),
        Err(error) if error.is(errors::LEASE_EXISTS) => Ok(ttl_secs),
        Err(error) => Err(error),
    }
}
