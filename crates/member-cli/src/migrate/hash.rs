//! Translates the hash of the keys between etcd and Catena.
//!
//! A restore with `--bump-revision` writes a record without a key. etcd keeps and hashes it like a
//! key, and Catena ignores it. Catena's hash cannot change, because members of different versions
//! compare it. So both hashes are computed from the snapshot, by the rule in the store's `mvcc::hash`.

use std::{collections::HashMap, sync::Arc};

use anyhow::Result;
use catena_api::{KeyValueHead, etcd::etcdserverpb::HashKvResponse};
use catena_runtime::File;
use catena_store::{
    backend::{Bucket, Visit},
    bbolt::{DigestCheck, Reader},
};
use crc32c::{crc32c, crc32c_append};

/// The id of a tombstone has a letter after the revision.
const TOMBSTONE_ID_BYTES: usize = 18;

/// The hash that the other program computes for the same history. If the snapshot does not have the
/// history that was hashed, the hash is returned unchanged. `None` if the history has no such record.
pub(super) fn translate(file: Arc<dyn File>, hashed: &HashKvResponse) -> Result<Option<u32>> {
    let snapshot = &Reader::open(file, DigestCheck::Skipped)?;
    let mut is_bumped = false;
    scan(snapshot, hashed.compact_revision, |record| {
        is_bumped |= record.key.is_empty();
    })?;
    if !is_bumped {
        return Ok(None);
    }

    let of_etcd = hash(snapshot, hashed, |_| true)?;
    let of_catena = hash(snapshot, hashed, |key| !key.is_empty())?;
    Ok(Some(match hashed.hash {
        hash if hash == of_etcd => of_catena,
        hash if hash == of_catena => of_etcd,
        hash => hash,
    }))
}

struct Record<'a> {
    id: &'a [u8],
    bytes: &'a [u8],
    revision: i64,
    key: &'a [u8],
}

#[derive(Default)]
struct History {
    /// The id of the version that the compaction has kept.
    kept: Option<Vec<u8>>,
    has_changed_since: bool,
    is_live: bool,
}

fn hash(snapshot: &Reader, hashed: &HashKvResponse, includes: fn(&[u8]) -> bool) -> Result<u32> {
    let last = hashed.header.unwrap_or_default().revision;
    let mut keys: HashMap<Vec<u8>, History> = HashMap::new();
    scan(snapshot, last, |record| {
        let history = keys.entry(record.key.to_vec()).or_default();
        history.is_live = record.id.len() != TOMBSTONE_ID_BYTES;
        history.has_changed_since = record.revision > hashed.compact_revision;
        if !history.has_changed_since {
            history.kept = history.is_live.then(|| record.id.to_vec());
        }
    })?;
    keys.retain(|key, _| includes(key));

    let is_empty = !keys.values().any(|history| history.is_live);
    let mut sum = crc32c(b"key");
    scan(snapshot, last, |record| {
        let is_kept = |history: &History| {
            history.kept.as_deref() == Some(record.id) && (is_empty || !history.has_changed_since)
        };
        if record.revision > hashed.compact_revision || keys.get(record.key).is_some_and(is_kept) {
            sum = crc32c_append(crc32c_append(sum, record.id), record.bytes);
        }
    })?;
    Ok(sum)
}

/// Visits the records up to the revision `last`, the oldest first.
fn scan(snapshot: &Reader, last: i64, mut visit: impl FnMut(Record<'_>)) -> Result<()> {
    let scanned = snapshot.scan(Bucket::Key.name().as_bytes(), &mut |id, bytes| {
        let revision = id.first_chunk().copied().map_or(0, i64::from_be_bytes);
        if revision > last {
            return Visit::Stop;
        }
        let key = KeyValueHead::of(bytes).key;
        visit(Record {
            id,
            bytes,
            revision,
            key,
        });
        Visit::Continue
    });
    Ok(scanned?)
}
