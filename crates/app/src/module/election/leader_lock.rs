//! [`LeaderLock`]: an election with a single key.
//!
//! The instance whose lease is attached to the key leads. The key is written by compare-and-swap,
//! so at most one of several simultaneous attempts succeeds.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use catena_client::{
    Kv, Result,
    pb::{
        Compare, KeyValue, KeyValueView, PutRequest, RequestOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
    },
    request::{self, Operation},
    slow_store::{grant_once, new_lease_id},
};

const NO_LEASE: i64 = 0;

/// The revision of a key that does not exist.
const ABSENT: i64 = 0;

/// The key of an election.
pub struct LeaderLock {
    kv: Arc<dyn Kv>,
    key: String,
}

/// An attempt to lead.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bid {
    /// The value of the key while this instance leads.
    pub value: &'static str,
    /// Whether this instance replaces a leader that has another value.
    pub preempts: bool,
}

/// The lease of an instance, for any number of locks. Only [`LeaderLock::campaign`] grants and
/// renews it, so an instance whose job hangs loses its locks.
pub struct Lease {
    kv: Arc<dyn Kv>,
    ttl_secs: i64,
    id: AtomicI64,
}

#[derive(Debug, PartialEq)]
enum Step {
    StandBy,
    Renew,
    /// Write the key, if it still has this revision.
    Write(i64),
}

fn next_step(leader: Option<&KeyValueView>, own_lease: i64, bid: Bid) -> Step {
    let Some(leader) = leader else {
        return Step::Write(ABSENT);
    };

    let leads = own_lease != NO_LEASE && leader.lease == own_lease;
    if leader.value != bid.value && (leads || bid.preempts) {
        Step::Write(leader.mod_revision)
    } else if leads {
        Step::Renew
    } else {
        Step::StandBy
    }
}

impl LeaderLock {
    /// All instances in an election must use the same key.
    pub fn new(kv: Arc<dyn Kv>, key: String) -> Self {
        Self { kv, key }
    }

    /// Takes or keeps the lock, and returns whether this instance leads. A leader must call this
    /// again within the TTL of its lease.
    pub async fn campaign(&self, lease: &Lease, bid: Bid) -> Result<bool> {
        let found = self.kv.range(request::get(self.key.clone())).await?;
        let leader = found.kvs.first().map(KeyValue::view);

        match next_step(leader.as_ref(), lease.id(), bid) {
            Step::StandBy => Ok(false),
            Step::Renew => lease.renew().await,
            Step::Write(revision) => {
                let lease_id = lease.renew_or_grant().await?;
                self.write(revision, lease_id, bid.value).await
            }
        }
    }

    /// Takes the lock if it is free, with a lease that the caller keeps alive.
    ///
    /// Call [`release`](Self::release) also after an error: the write that fills a store gets
    /// NOSPACE, but takes effect.
    pub async fn try_acquire(&self, lease_id: i64, value: &str) -> Result<bool> {
        self.write(ABSENT, lease_id, value).await
    }

    /// Releases the lock if this lease holds it.
    pub async fn release(&self, lease_id: i64) -> Result<()> {
        let is_own = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Lease.into(),
            key: self.key.clone().into(),
            target_union: Some(TargetUnion::Lease(lease_id)),
            ..Compare::default()
        };
        let delete = request::delete(self.key.clone());
        self.run_if(is_own, delete.op()).await.map(drop)
    }

    async fn write(&self, revision: i64, lease_id: i64, value: &str) -> Result<bool> {
        let is_unchanged = request::modified_at(self.key.clone(), revision);
        let put = PutRequest {
            lease: lease_id,
            ..request::put(self.key.clone(), value.to_owned())
        };
        self.run_if(is_unchanged, put.op()).await
    }

    async fn run_if(&self, condition: Compare, operation: RequestOp) -> Result<bool> {
        let txn = TxnRequest {
            compare: vec![condition],
            success: vec![operation],
            failure: Vec::new(),
        };
        Ok(self.kv.txn(txn).await?.succeeded)
    }
}

impl Lease {
    /// After `ttl_secs` without a campaign of the leader, another instance can take over.
    pub fn new(kv: Arc<dyn Kv>, ttl_secs: i64) -> Self {
        let id = AtomicI64::new(NO_LEASE);
        Self { kv, ttl_secs, id }
    }

    /// Releases all locks, so that another instance can take over at once.
    pub async fn revoke(&self) {
        if self.id() != NO_LEASE {
            let _expires_otherwise = self.kv.lease_revoke(self.id()).await;
        }
    }

    fn id(&self) -> i64 {
        self.id.load(Ordering::Relaxed)
    }

    /// Returns whether the lease is alive.
    async fn renew(&self) -> Result<bool> {
        Ok(self.id() != NO_LEASE && self.kv.lease_renew(self.id()).await?.ttl > 0)
    }

    async fn renew_or_grant(&self) -> Result<i64> {
        if !self.renew().await? {
            // The id never changes, so a cancelled grant leaves no further lease behind.
            if self.id() == NO_LEASE {
                self.id.store(new_lease_id(), Ordering::Relaxed);
            }
            grant_once(&*self.kv, self.id(), self.ttl_secs).await?;
        }
        Ok(self.id())
    }
}

#[cfg(test)]
mod tests {
    use catena_server::TemporaryMember;

    use super::*;

    const WEAK: Bid = Bid {
        value: "weak",
        preempts: false,
    };
    const STRONG: Bid = Bid {
        value: "strong",
        preempts: true,
    };

    #[test]
    fn step_follows_from_the_leader_and_the_bid() {
        let leader = |lease, bid: Bid| {
            Some(KeyValueView {
                lease,
                value: bid.value.into(),
                mod_revision: 7,
                ..KeyValueView::default()
            })
        };

        for (leader, own_lease, bid, expected) in [
            (None, NO_LEASE, WEAK, Step::Write(ABSENT)),
            (leader(1, WEAK), 1, WEAK, Step::Renew),
            (leader(1, STRONG), 1, WEAK, Step::Write(7)),
            (leader(2, WEAK), 1, WEAK, Step::StandBy),
            (leader(2, WEAK), 1, STRONG, Step::Write(7)),
            (leader(2, STRONG), 1, WEAK, Step::StandBy),
            (leader(2, STRONG), 1, STRONG, Step::StandBy),
            (leader(NO_LEASE, WEAK), NO_LEASE, WEAK, Step::StandBy),
        ] {
            let step = next_step(leader.as_ref(), own_lease, bid);
            assert_eq!(step, expected, "{leader:?} {bid:?}");
        }
    }

    #[tokio::test]
    async fn one_instance_leads_at_a_time() {
        let member = TemporaryMember::start().unwrap();
        let lock = LeaderLock::new(member.kv(), "leader".to_owned());
        let first = Lease::new(member.kv(), 3600);
        let second = Lease::new(member.kv(), 3600);

        assert!(lock.campaign(&first, WEAK).await.unwrap());
        assert!(!lock.campaign(&second, WEAK).await.unwrap());
        assert!(lock.campaign(&second, STRONG).await.unwrap());
        assert!(!lock.campaign(&first, WEAK).await.unwrap());

        lock.release(first.id()).await.unwrap();
        assert!(!lock.try_acquire(first.id(), "").await.unwrap());
        second.revoke().await;
        assert!(lock.try_acquire(first.id(), "").await.unwrap());

        lock.release(first.id()).await.unwrap();
        assert!(lock.campaign(&second, WEAK).await.unwrap());
    }
}
