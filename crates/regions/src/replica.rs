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

use crate::batches::{Batches, is_refusal};

/// Each round lists all keys, and each process keeps two replicas.
const KEYS_MAX: usize = 50_000;
const BYTES_MAX: usize = 64 << 20;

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
    /// The prefixes that could not be read, with the reason. Their keys are not changed in any store.
    pub(crate) left_out: BTreeMap<String, String>,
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
        let (mut entries, mut left_out, mut bytes) = (BTreeMap::new(), BTreeMap::new(), 0);
        for prefix in prefixes {
            let read = self.read(kv, prefix, &mut revision).await;
            let fitting = read.and_then(|found| {
                let sizes = found.iter().map(|(key, it)| key.len() + it.value.len());
                let total = bytes + sizes.sum::<usize>();
                ensure!(
                    entries.len() + found.len() <= KEYS_MAX && total <= BYTES_MAX,
                    "the mirror takes {KEYS_MAX} keys and {} MiB in all",
                    BYTES_MAX >> 20
                );
                bytes = total;
                Ok(found)
            });

            match fitting {
                Ok(found) => entries.extend(found),
                Err(error) if error.is::<catena_client::Error>() && !is_refusal(&error) => {
                    return Err(error);
                }
                Err(error) => drop(left_out.insert(prefix.clone(), error.to_string())),
            }
        }
        (self.entries, self.left_out) = (entries, left_out);
        Ok(())
    }

    /// Reads one prefix. If `revision` is 0, it becomes the revision of this read.
    async fn read(
        &self,
        kv: &dyn Kv,
        prefix: &str,
        revision: &mut i64,
    ) -> Result<BTreeMap<Bytes, Entry>> {
        let range = RangeRequest {
            revision: *revision,
            ..request::get_prefix(format!("{}{prefix}", self.root))
        };
        let listed = kv.range(RangeRequest {
            keys_only: true,
            limit: KEYS_MAX as i64,
            ..range.clone()
        });
        let listed = listed.await?;
        ensure!(!listed.more, "it has more than {KEYS_MAX} keys");

        if *revision == 0 {
            *revision = listed.header.map_or(0, |it| it.revision);
        }

        let (mut entries, mut changed_since) = (BTreeMap::new(), i64::MAX);
        let found = listed.kvs.iter().map(|it| it.view());
        for found in found.filter(|it| it.lease == 0) {
            match self.entries.get_key_value(&found.key[self.root.len()..]) {
                Some((key, known)) if known.revision == found.mod_revision => {
                    entries.insert(key.clone(), known.clone());
                }
                Some(_) | None => changed_since = changed_since.min(found.mod_revision),
            }
        }

        if changed_since < i64::MAX {
            let changed = kv.range(RangeRequest {
                revision: *revision,
                min_mod_revision: changed_since,
                ..range
            });

            let changed = changed.await?;
            let found = changed.kvs.iter().map(|it| it.view());
            for found in found.filter(|it| it.lease == 0) {
                // Copies, so that an entry does not keep the whole response in memory.
                let [key, value] =
                    [&found.key[self.root.len()..], &found.value].map(Bytes::copy_from_slice);
                let revision = found.mod_revision;
                entries.insert(key, Entry { value, revision });
            }
        }
        Ok(entries)
    }

    /// The transactions that make this replica equal to `source`.
    pub(crate) fn batches_from(&self, source: &Self) -> Batches {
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

        for prefix in self.left_out.keys().chain(source.left_out.keys()) {
            changes.retain(|(key, _)| !key.starts_with(prefix.as_bytes()));
        }
        Batches::new(changes, &self.root)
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
