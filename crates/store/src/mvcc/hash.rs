//! The hash of `HashKV`: one number for a whole history. It is equal on all members, and equal to
//! the one of etcd.
//!
//! The hash is the CRC-32C of the word `key`, followed by key and value of every record up to the
//! hashed revision, in order. A record at or below the compacted revision counts only if a
//! compaction at the *hashed* revision would keep it. So the hash does not depend on how many
//! records the last compaction has already deleted. A tombstone at the compacted revision never
//! counts, because old versions of etcd delete it and new ones keep it.
//!
//! etcd has one exception: if that compaction would keep no record at all, all existing records
//! count. Whether it keeps any is known only during the scan, so the hasher computes both sums
//! until then.

use super::{read_view::ReadView, revision::Revision};
use crate::{Error, ReadError, backend::Visit};

/// The hash of the records added so far.
#[derive(Clone, Debug)]
pub(crate) struct KvHasher {
    compacted: i64,
    /// The sum according to the rule.
    hash: u32,
    /// The sum according to the exception. Present once it differs from `hash`, and as long as the
    /// exception may apply.
    fallback: Option<u32>,
    /// Whether a record was added that the compaction would keep.
    has_kept_record: bool,
}

impl KvHasher {
    /// Creates a hasher for the given compacted revision; -1 if there was no compaction.
    pub(crate) fn new(compacted: i64) -> Self {
        Self {
            compacted,
            hash: crc32c::crc32c(b"key"),
            fallback: None,
            has_kept_record: false,
        }
    }

    /// Adds the next record. `kept` says whether a compaction at the hashed revision would keep it.
    pub(crate) fn add(&mut self, revision: Revision, tombstone: bool, value: &[u8], kept: bool) {
        if kept {
            self.has_kept_record = true;
            self.fallback = None;
        }
        if tombstone && revision.main == self.compacted {
            return;
        }

        let key = revision.key(tombstone);
        let extend = |sum| crc32c::crc32c_append(crc32c::crc32c_append(sum, &key), value);
        if revision.main <= self.compacted && !kept {
            if !self.has_kept_record {
                self.fallback = Some(extend(self.fallback.unwrap_or(self.hash)));
            }
            return;
        }
        self.hash = extend(self.hash);
        self.fallback = self.fallback.map(extend);
    }

    /// Whether the exception may still apply. As long as it may, [`add`](Self::add) needs `kept`
    /// for records above the compacted revision too.
    fn is_undecided(&self) -> bool {
        !self.has_kept_record
    }

    pub(crate) fn finish(self) -> u32 {
        self.fallback.unwrap_or(self.hash)
    }
}

/// Hashes the history up to a revision. As in etcd, no record counts for a negative revision.
pub(crate) fn hash_history(view: &ReadView<'_>, at: i64) -> Result<u32, ReadError> {
    match at {
        ..0 => return Ok(KvHasher::new(view.compacted).finish()),
        _ if at < view.compacted => return Err(Error::Compacted.into()),
        _ if at > view.revision => return Err(Error::FutureRevision.into()),
        _ => {}
    }

    let mut hasher = KvHasher::new(view.compacted);
    let first = Revision::first(0);
    view.records
        .scan(first, at, &mut |revision, tombstone, record| {
            let old = revision.main <= view.compacted;
            // Records that the last compaction drops do not count, whether they are deleted already
            // or not.
            if old && !view.index.is_kept(record.key(), revision, view.compacted) {
                return Visit::Continue;
            }

            let needs_lookup = !tombstone && (old || hasher.is_undecided());
            // etcd does not count a key that was deleted and put again at the hashed revision. At
            // the compacted revision, this would depend on which records are deleted already.
            let kept = needs_lookup
                && match at > view.compacted {
                    true => view.index.is_kept_by_hash(record.key(), revision, at),
                    false => view.index.is_kept(record.key(), revision, at),
                };
            hasher.add(revision, tombstone, record.bytes(), kept);
            Visit::Continue
        })?;
    Ok(hasher.finish())
}
