//! A view of sled at a version.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;

use super::engine::{PrefixedKey, Sled, fatal, prefixed_key};
use crate::{
    backend::{Bucket, View, Visit},
    error::Fatal,
};

/// Maximum number of pairs in a chunk, and of preimages that are merged with them.
const CHUNK_PAIRS: usize = 256;

/// Bytes after which a chunk ends.
const CHUNK_BYTES: usize = 1 << 20;

/// A snapshot: sled's present state, with the preimages of the keys that were changed since.
pub(super) struct SledView {
    sled: Arc<Sled>,
    version: u64,
}

/// A part of a scan.
struct Chunk {
    pairs: Vec<(PrefixedKey, Bytes)>,
    /// First key of the next chunk; `None` at the end.
    next: Option<PrefixedKey>,
}

impl SledView {
    pub(super) fn new(sled: Arc<Sled>) -> Self {
        let version = sled.preimages.write().open_view();
        Self { sled, version }
    }

    /// Reads pairs from `from` on, before `to`.
    fn chunk(&self, from: &PrefixedKey, to: &PrefixedKey) -> Result<Chunk, Fatal> {
        let mut present = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        for pair in self.sled.data.range(&from[..]..&to[..]) {
            let (key, value) = pair.map_err(fatal)?;
            bytes += key.len() + value.len();
            present.push((
                PrefixedKey::copy_from_slice(&key),
                Bytes::copy_from_slice(&value),
            ));
            if present.len() == CHUNK_PAIRS || bytes >= CHUNK_BYTES {
                last = present.last().map(|(key, _)| key.clone());
                break;
            }
        }

        let upper = last.as_ref().map_or(Bound::Excluded(to), Bound::Included);
        let preimages = self.sled.preimages.read();
        let (changed, all) = preimages.range(from, upper, self.version, CHUNK_PAIRS)?;
        drop(preimages);
        if !all {
            last = changed.keys().next_back().cloned();
        }
        if let Some(last) = &last {
            present.retain(|(key, _)| key <= last);
        }

        // If a key has a preimage, that is its value in this view. It may say that the key did not
        // exist.
        present.retain(|(key, _)| !changed.contains_key(key));
        present.extend(
            changed
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?))),
        );
        present.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));

        let next = last.map(|last| [&last[..], &[0]].concat().into());
        Ok(Chunk {
            pairs: present,
            next,
        })
    }
}

impl View for SledView {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let key = prefixed_key(bucket, key);
        let present = self.sled.data.get(&key).map_err(fatal)?;
        match self.sled.preimages.read().get(&key, self.version)? {
            Some(preimage) => Ok(preimage),
            None => Ok(present.map(|value| Bytes::copy_from_slice(&value))),
        }
    }

    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), Fatal> {
        let to = match to {
            Some(to) if to <= from => return Ok(()),
            Some(to) => prefixed_key(bucket, to),
            None => PrefixedKey::copy_from_slice(&[bucket.tag() + 1]),
        };

        let mut next = Some(prefixed_key(bucket, from));
        while let Some(from) = next.take().filter(|from| *from < to) {
            let chunk = self.chunk(&from, &to)?;
            for (key, value) in chunk.pairs {
                if visit(&key[1..], &value) == Visit::Stop {
                    return Ok(());
                }
            }
            next = chunk.next;
        }
        Ok(())
    }
}

impl Drop for SledView {
    fn drop(&mut self) {
        self.sled.preimages.write().close_view(self.version);
    }
}
