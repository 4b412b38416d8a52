//! [`Logins`]: exchanges revocations and sessions between the store of a region and the global store.
//!
//! Every region creates them, so they are merged in both directions instead of being mirrored from the
//! writer. A store gets a key that it lacks, or of which it has a lower `generation`, with the remaining
//! time of the key's lease. Deletions are not copied: a session that has ended has a revocation, which
//! outlives it.
//!
//! Each round copies the keys that have changed. It also compares one page of a sweep over all keys, which
//! finds what a store has missed or lost. So memory does not grow with the number of keys, and no key is
//! left out.

use std::{collections::HashMap, sync::Arc, time::Duration};

use anyhow::Result;
use axum::body::Bytes;
use catena_client::{
    Kv,
    pb::{KeyValueView, LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest},
    request::{self, Operation},
};
use catena_util::task::try_join_all;
use serde_json::Value;
use tokio::time::Instant;

use crate::snapshot::key;

/// The pause between the end of a sweep and the next one.
const SWEEP_PAUSE: Duration = Duration::from_secs(60);

/// Keys that are read at a time. Even with the largest sessions, a response has only a few MiB.
const PAGE_KEYS_MAX: i64 = 500;

/// Keys that are copied at a time, in each direction.
const COPIES_MAX: usize = 64;

/// A store can round a short TTL up. Without this limit, two stores would renew each other's copies.
const COPIED_TTL_SECS_MIN: i64 = 10;

/// The keys of one kind in one store.
#[derive(Clone)]
struct Side {
    kv: Arc<dyn Kv>,
    prefix: String,
}

/// Keys in their order, without their prefix.
struct Page {
    entries: Vec<(Bytes, KeyValueView)>,
    /// Where the next page begins, if there is one.
    next: Option<Vec<u8>>,
    revision: i64,
}

/// Copies the keys of one kind in one direction.
struct Copier {
    source: Side,
    target: Side,
    /// The source's revision up to which changes are copied. The first sweep covers those before the start.
    revision: Option<i64>,
    /// The name at which the sweep continues, and the time for that.
    sweep: (Vec<u8>, Instant),
}

/// For the revocations, and then the sessions: to the global store, and from it.
pub(crate) struct Logins([[Copier; 2]; 2]);

impl Logins {
    pub(crate) fn new(namespace: &str, local: &Arc<dyn Kv>, global: &Arc<dyn Kv>) -> Self {
        let copiers = |kind| {
            let side = |kv: &Arc<dyn Kv>, prefix| Side {
                kv: kv.clone(),
                prefix,
            };
            let local = side(local, format!("/auth/v1/{namespace}/{kind}/"));
            let global = side(global, key(namespace, &format!("logins/{kind}/")));
            [(local.clone(), global.clone()), (global, local)].map(|(source, target)| Copier {
                source,
                target,
                revision: None,
                sweep: (Vec::new(), Instant::now()),
            })
        };
        Self(["revoked", "sessions"].map(copiers))
    }

    /// Makes one round. Returns whether a sweep has found missing keys, and should continue without a pause.
    pub(crate) async fn round(&mut self) -> Result<bool> {
        let mut has_more = false;
        for [up, down] in &mut self.0 {
            let (local_lost, global_lost) =
                tokio::try_join!(up.copy_changes(), down.copy_changes())?;
            if local_lost || global_lost {
                up.sweep = (Vec::new(), Instant::now());
                down.sweep = up.sweep.clone();
            }
            let (up, down) = tokio::try_join!(up.sweep(), down.sweep())?;
            has_more |= up || down;
        }
        Ok(has_more)
    }
}

impl Side {
    fn key(&self, name: &[u8]) -> Vec<u8> {
        [self.prefix.as_bytes(), name].concat()
    }

    /// Reads the keys from the name `start` on that have changed after the revision `since`.
    async fn page(&self, start: &[u8], since: Option<i64>) -> Result<Page> {
        let found = self.kv.range(RangeRequest {
            key: self.key(start).into(),
            limit: PAGE_KEYS_MAX,
            min_mod_revision: since.map_or(0, |it| it + 1),
            ..request::get_prefix(self.prefix.clone())
        });

        let found = found.await?;
        let entries = found.kvs.iter().map(|it| it.view());
        let entries = Vec::from_iter(entries.map(|it| (it.key.slice(self.prefix.len()..), it)));
        let last = entries.last().filter(|_| found.more);
        Ok(Page {
            next: last.map(|(name, _)| [&name[..], b"\0"].concat()),
            revision: found.header.map_or(0, |it| it.revision),
            entries,
        })
    }
}

impl Copier {
    /// Returns whether the source has lost data.
    async fn copy_changes(&mut self) -> Result<bool> {
        let mut page = self.source.page(&[], self.revision).await?;
        let (since, revision) = (self.revision, page.revision);
        while since.is_some() {
            self.copy_all(&page.entries).await?;
            let Some(next) = page.next.take() else { break };
            page = self.source.page(&next, since).await?;
        }
        self.revision = Some(revision);
        Ok(since.is_some_and(|since| revision < since))
    }

    /// Compares one page, if a sweep is due. Returns whether it has copied keys, and has further pages.
    async fn sweep(&mut self) -> Result<bool> {
        let (start, due) = &self.sweep;
        if Instant::now() < *due {
            return Ok(false);
        }

        let (mut page, known) =
            tokio::try_join!(self.source.page(start, None), self.target.page(start, None))?;
        // The target's page can end earlier. `copy` looks the keys after it up.
        let known = known.entries.into_iter();
        let known: HashMap<_, _> = known
            .map(|(name, it)| (name, generation(&it.value)))
            .collect();
        page.entries
            .retain(|(name, it)| generation(&it.value) > known.get(name).copied().flatten());

        let has_more = self.copy_all(&page.entries).await? && page.next.is_some();
        self.sweep = match page.next {
            Some(next) => (next, Instant::now()),
            None => (Vec::new(), Instant::now() + SWEEP_PAUSE),
        };
        Ok(has_more)
    }

    /// Returns whether the target has got any of the keys.
    async fn copy_all(&self, entries: &[(Bytes, KeyValueView)]) -> Result<bool> {
        let mut has_copied = false;
        for entries in entries.chunks(COPIES_MAX) {
            let mut copies = Vec::new();
            for (name, entry) in entries {
                copies.push(self.copy(name, entry));
            }
            has_copied |= try_join_all(copies).await?.contains(&true);
        }
        Ok(has_copied)
    }

    /// Copies one key, unless the target has its generation, or it is about to expire. If the key changes
    /// in the target meanwhile, the next sweep compares it again.
    async fn copy(&self, name: &[u8], entry: &KeyValueView) -> Result<bool> {
        let (target, key) = (&self.target.kv, self.target.key(name));
        let old = target.range(request::get(key.clone())).await?;
        let old = old.kvs.first().map(|it| it.view());
        if generation(&entry.value) <= old.as_ref().and_then(|it| generation(&it.value)) {
            return Ok(false);
        }

        let (id, keys) = (entry.lease, false);
        let remaining = (self.source.kv).lease_time_to_live(LeaseTimeToLiveRequest { id, keys });
        let ttl = remaining.await?.ttl;
        if ttl < COPIED_TTL_SECS_MIN {
            return Ok(false);
        }

        let lease = target.lease_grant(request::grant(ttl)).await?.id;
        let put = PutRequest {
            lease,
            ..request::put(key.clone(), entry.value.clone())
        };

        let revision = old.as_ref().map_or(0, |it| it.mod_revision);
        let written = target.txn(TxnRequest {
            compare: vec![request::modified_at(key, revision)],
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
            let _expires_otherwise = target.lease_revoke(lease).await;
        }
        Ok(written?.succeeded)
    }
}

/// A revocation has no value. A session of 0.3.0 has no generation, and works only in its own store.
fn generation(value: &[u8]) -> Option<u64> {
    match value {
        [] => Some(0),
        session => serde_json::from_slice::<Value>(session).ok()?["generation"].as_u64(),
    }
}
