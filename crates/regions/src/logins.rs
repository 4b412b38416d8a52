//! [`Logins`]: exchanges revocations and sessions between the store of a region and the global store.
//!
//! Every region creates them, so they are merged in both directions instead of being mirrored from the
//! writer. A store gets a key that it lacks, or of which it has a lower `generation`, with the remaining
//! time of the key's lease. Deletions are not copied: a session that has ended has a revocation, which
//! outlives it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use anyhow::Result;
use axum::body::Bytes;
use catena_client::{
    Kv,
    pb::{LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest},
    request::{self, Operation},
};
use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::time::Instant;

use crate::snapshot::key;

/// A round reads only changed keys. After this time it reads all, and so forgets the expired ones.
const FULL_READ_INTERVAL: Duration = Duration::from_secs(60);

/// Keys that are copied at a time, in each direction. With a longer backlog, rounds follow without a pause.
const COPIES_MAX: usize = 64;

/// A store can round a short TTL up. Without this limit, two stores would renew each other's copies.
const COPIED_TTL_SECS_MIN: i64 = 10;

struct Entry {
    value: Bytes,
    generation: u64,
    lease: i64,
    revision: i64,
}

/// The keys of one kind in one store, without their prefix.
struct Side {
    kv: Arc<dyn Kv>,
    prefix: String,
    entries: HashMap<Bytes, Entry>,
    /// The store's revision at the last read.
    revision: i64,
}

/// The revocations, and then the sessions; each in the local and in the global store.
pub(crate) struct Logins {
    kinds: [[Side; 2]; 2],
    fully_read_at: Instant,
}

impl Logins {
    pub(crate) fn new(namespace: &str, local: &Arc<dyn Kv>, global: &Arc<dyn Kv>) -> Self {
        let side = |kv: &Arc<dyn Kv>, prefix| Side {
            kv: kv.clone(),
            prefix,
            entries: HashMap::new(),
            revision: 0,
        };
        let sides = |kind| {
            [
                side(local, format!("/auth/v1/{namespace}/{kind}/")),
                side(global, key(namespace, &format!("logins/{kind}/"))),
            ]
        };
        Self {
            kinds: ["revoked", "sessions"].map(sides),
            fully_read_at: Instant::now(),
        }
    }

    /// Makes one round. Returns whether more keys wait to be copied.
    pub(crate) async fn round(&mut self) -> Result<bool> {
        let is_full = self.fully_read_at.elapsed() > FULL_READ_INTERVAL;
        let mut has_more = false;
        for [local, global] in &mut self.kinds {
            tokio::try_join!(local.read(is_full), global.read(is_full))?;
            has_more |= local.copy_to(global).await?;
            has_more |= global.copy_to(local).await?;
        }
        if is_full {
            self.fully_read_at = Instant::now();
        }
        Ok(has_more)
    }
}

impl Side {
    async fn read(&mut self, is_full: bool) -> Result<()> {
        let since = if is_full { 0 } else { self.revision };
        let found = self.kv.range(RangeRequest {
            min_mod_revision: since + 1,
            ..request::get_prefix(self.prefix.clone())
        });
        let found = found.await?;
        self.revision = found.header.map_or(0, |it| it.revision);
        if self.revision < since {
            // The store has lost data. The next round reads all keys.
            (self.revision, self.entries) = Default::default();
        } else if is_full {
            self.entries.clear();
        }
        for found in found.kvs.iter().map(|it| it.view()) {
            if let Some(generation) = generation(&found.value) {
                // Copies, so that an entry does not keep the whole response in memory.
                let [name, value] =
                    [&found.key[self.prefix.len()..], &found.value].map(Bytes::copy_from_slice);
                let (lease, revision) = (found.lease, found.mod_revision);
                let entry = Entry {
                    value,
                    generation,
                    lease,
                    revision,
                };
                self.entries.insert(name, entry);
            }
        }
        Ok(())
    }

    /// Copies the keys that are newer here. Returns whether there are more of them.
    async fn copy_to(&mut self, target: &mut Self) -> Result<bool> {
        let mut copies = Vec::new();
        for (name, entry) in &self.entries {
            let known = target.entries.get(name);
            if copies.len() < COPIES_MAX && known.is_none_or(|it| it.generation < entry.generation)
            {
                copies.push(self.copy(name.clone(), entry, target));
            }
        }
        let copied = try_join_all(copies).await?;
        let has_more = copied.len() == COPIES_MAX;
        for (name, is_copied) in copied {
            // The next read finds a key that the target has got, from this process or another one.
            target.entries.remove(&name);
            if !is_copied {
                self.entries.remove(&name);
            }
        }
        Ok(has_more)
    }

    /// Copies one key, unless it is about to expire, or has changed in the target. In these cases, it
    /// is considered again after the next full read.
    async fn copy(&self, name: Bytes, entry: &Entry, target: &Self) -> Result<(Bytes, bool)> {
        let (id, keys) = (entry.lease, false);
        let remaining = self
            .kv
            .lease_time_to_live(LeaseTimeToLiveRequest { id, keys });
        let ttl = remaining.await?.ttl;
        if ttl < COPIED_TTL_SECS_MIN {
            return Ok((name, false));
        }
        let (key, old) = (
            [target.prefix.as_bytes(), &name].concat(),
            target.entries.get(&name),
        );
        let lease = target.kv.lease_grant(request::grant(ttl)).await?.id;
        let put = PutRequest {
            lease,
            ..request::put(key.clone(), entry.value.clone())
        };
        let written = target.kv.txn(TxnRequest {
            compare: vec![request::modified_at(key, old.map_or(0, |it| it.revision))],
            success: vec![put.op()],
            failure: Vec::new(),
        });
        let written = written.await;
        let unused = match &written {
            Ok(response) if response.succeeded => old.map(|it| it.lease),
            Err(error) if error.is_unknown_outcome() => None,
            Ok(_) | Err(_) => Some(lease),
        };
        if let Some(lease) = unused {
            let _expires_otherwise = target.kv.lease_revoke(lease).await;
        }
        Ok((name, written?.succeeded))
    }
}

/// A revocation has no value. A session of 0.3.0 has no generation, and works only in its own store.
fn generation(value: &[u8]) -> Option<u64> {
    match value {
        [] => Some(0),
        session => serde_json::from_slice::<Value>(session).ok()?["generation"].as_u64(),
    }
}
