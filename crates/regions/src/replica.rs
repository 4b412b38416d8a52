//! [`Replica`]: the mirrored keys of one store, in memory.
//!
//! The mirror compares states instead of replaying events. So a compaction, a restored store or a long
//! absence needs no special case, and no deletion is missed.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use axum::body::Bytes;
use catena_client::{
    Kv,
    pb::{RangeRequest, RequestOp},
    request::{self, Operation},
};

/// Each round lists all keys, and each process keeps two replicas.
const KEYS_MAX: usize = 50_000;
const BYTES_MAX: usize = 64 << 20;

/// A store accepts transactions of 128 operations and 1.5 MiB by default.
const BATCH_CHANGES_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) value: Bytes,
    pub(crate) revision: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// The store has this text before each key.
    pub(crate) root: String,
    pub(crate) entries: BTreeMap<Bytes, Entry>,
}

/// A key with its new entry, or without one if it is deleted.
pub(crate) type Change = (Bytes, Option<Entry>);

impl Replica {
    /// Reads the keys with these prefixes at a revision, or at the latest if it is 0. Only values that
    /// have changed are transferred. Keys with a lease are left out: they belong to a session in one region.
    pub(crate) async fn refresh(
        &mut self,
        kv: &dyn Kv,
        prefixes: &[String],
        mut revision: i64,
    ) -> Result<()> {
        let mut entries = BTreeMap::new();
        for prefix in prefixes {
            let range = RangeRequest {
                revision,
                ..request::get_prefix(format!("{}{prefix}", self.root))
            };
            let listed = kv.range(RangeRequest {
                keys_only: true,
                limit: KEYS_MAX as i64,
                ..range.clone()
            });
            let listed = listed.await?;
            ensure!(
                !listed.more,
                "more than {KEYS_MAX} keys begin with {prefix}"
            );
            if revision == 0 {
                revision = listed.header.map_or(0, |it| it.revision);
            }
            let mut changed_since = i64::MAX;
            for found in listed
                .kvs
                .iter()
                .map(|it| it.view())
                .filter(|it| it.lease == 0)
            {
                match self.entries.get_key_value(&found.key[self.root.len()..]) {
                    Some((key, known)) if known.revision == found.mod_revision => {
                        entries.insert(key.clone(), known.clone());
                    }
                    Some(_) | None => changed_since = changed_since.min(found.mod_revision),
                }
            }
            if changed_since < i64::MAX {
                let changed = kv.range(RangeRequest {
                    revision,
                    min_mod_revision: changed_since,
                    ..range
                });
                for found in changed
                    .await?
                    .kvs
                    .iter()
                    .map(|it| it.view())
                    .filter(|it| it.lease == 0)
                {
                    // Copies, so that an entry does not keep the whole response in memory.
                    let [key, value] =
                        [&found.key[self.root.len()..], &found.value].map(Bytes::copy_from_slice);
                    let revision = found.mod_revision;
                    entries.insert(key, Entry { value, revision });
                }
            }
        }
        let bytes: usize = entries
            .iter()
            .map(|(key, it)| key.len() + it.value.len())
            .sum();
        ensure!(
            entries.len() <= KEYS_MAX && bytes <= BYTES_MAX,
            "there are more than {KEYS_MAX} keys or {} MiB to mirror",
            BYTES_MAX >> 20
        );
        self.entries = entries;
        Ok(())
    }

    /// The transactions that make this replica equal to `source`. Keys that were written together stay
    /// together, such as a document and its version.
    pub(crate) fn batches_from(&self, source: &Self) -> Vec<Vec<Change>> {
        let deleted = self
            .entries
            .keys()
            .filter(|key| !source.entries.contains_key(*key));
        let mut changes = Vec::from_iter(deleted.map(|key| (key.clone(), None)));
        for (key, entry) in &source.entries {
            if self
                .entries
                .get(key)
                .is_none_or(|own| own.value != entry.value)
            {
                changes.push((key.clone(), Some(entry.clone())));
            }
        }
        let revision = |(_, entry): &Change| entry.as_ref().map(|it| it.revision);
        changes.sort_by_key(revision);
        let size =
            |(key, entry): &Change| key.len() + entry.as_ref().map_or(0, |it| it.value.len());
        let fits = |batch: &[Change], group: &[Change]| {
            batch.len() + group.len() <= BATCH_CHANGES_MAX
                && batch.iter().chain(group).map(size).sum::<usize>() <= BATCH_BYTES_MAX
        };
        let mut batches: Vec<Vec<Change>> = Vec::new();
        let groups = changes.chunk_by(|a, b| revision(a) == revision(b));
        for group in groups.flat_map(|it| it.chunks(BATCH_CHANGES_MAX)) {
            match batches.last_mut() {
                Some(batch) if fits(batch, group) => batch.extend_from_slice(group),
                Some(_) | None => batches.push(group.to_vec()),
            }
        }
        batches
    }

    /// The operations that apply changes to the store of this replica.
    pub(crate) fn operations(&self, changes: &[Change]) -> Vec<RequestOp> {
        let operation = |(key, entry): &Change| {
            let key = [self.root.as_bytes(), key].concat();
            match entry {
                Some(entry) => request::put(key, entry.value.clone()).op(),
                None => request::delete(key).op(),
            }
        };
        changes.iter().map(operation).collect()
    }
}
