//! Scans all buckets in chunks. Between two chunks the scan holds no view.

use bytes::Bytes;

use super::{Bucket, View, Visit};
use crate::error::Fatal;

/// The position of a scan over all buckets.
#[derive(Clone, Debug, Default)]
pub(super) struct ScanCursor {
    bucket: usize,
    from: Vec<u8>,
}

/// Pairs of one bucket, in ascending order.
pub(super) type ScanChunk = (Bucket, Vec<(Bytes, Bytes)>);

impl ScanCursor {
    /// Reads the next chunk: pairs of one bucket with about `bytes_max` bytes, or one larger pair.
    /// Returns `None` at the end.
    ///
    /// Each call may use another view, because the position is a key.
    pub(super) fn next(
        &mut self,
        view: &dyn View,
        bytes_max: usize,
    ) -> Result<Option<ScanChunk>, Fatal> {
        let mut pairs = Vec::new();
        let bucket = self.visit_next(view, bytes_max, |_, key, value| {
            pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        })?;
        Ok(bucket.map(|bucket| (bucket, pairs)))
    }

    /// Like [`ScanCursor::next`], without copying the pairs. Returns the bucket of the chunk.
    pub(super) fn visit_next(
        &mut self,
        view: &dyn View,
        bytes_max: usize,
        mut visit: impl FnMut(Bucket, &[u8], &[u8]),
    ) -> Result<Option<Bucket>, Fatal> {
        while let Some(&bucket) = Bucket::ALL.get(self.bucket) {
            let mut is_empty = true;
            let mut bytes = 0;
            let mut next_from = None;
            view.scan(bucket, &self.from, None, &mut |key, value| {
                visit(bucket, key, value);
                is_empty = false;
                bytes += key.len() + value.len();
                if bytes < bytes_max {
                    return Visit::Continue;
                }
                // The smallest key after this one.
                next_from = Some([key, &[0]].concat());
                Visit::Stop
            })?;

            // At the end of a bucket, the scan does not look for new pairs. Otherwise it might never
            // catch up with a writer that appends.
            if next_from.is_none() {
                self.bucket += 1;
            }
            self.from = next_from.unwrap_or_default();
            if !is_empty {
                return Ok(Some(bucket));
            }
        }
        Ok(None)
    }

    /// Whether the scan has passed the position of this key.
    pub(super) fn has_passed(&self, bucket: Bucket, key: &[u8]) -> bool {
        let position = (usize::from(bucket.tag()), key);
        position < (self.bucket, &self.from[..])
    }
}
