//! Range requests that are answered in chunks (`RangeStream`).
//!
//! The chunks are in key order. If the request has a sort target but no order, each chunk is sorted
//! separately by the target, as in etcd. In etcd, the next chunk then starts after the last key in
//! that order, so that keys are repeated. Here no key is repeated.

use catena_api::{
    KeyValue,
    etcd::etcdserverpb::{self as pb, range_request::SortTarget},
};

use super::{
    interval::Interval,
    read_view::{FoundKey, ReadView},
};
use crate::{Error, Fatal, ReadError};

/// Number of keys in the first chunk.
const STREAM_FIRST_KEYS: usize = 10;

/// The position of a streamed range. All chunks are read at the same revision, each from the newest
/// state.
#[derive(Clone)]
pub(crate) struct RangeCursor {
    request: pb::RangeRequest,
    /// The revision at which all chunks are read.
    read_revision: i64,
    /// The revision that was current when the stream began, for the header.
    revision: i64,
    chunk_keys: usize,
    chunk_bytes: usize,
    sent: usize,
    done: bool,
}

impl RangeCursor {
    /// Starts a stream at the revision that the request selects in `view`.
    pub(crate) fn new(
        view: &ReadView<'_>,
        request: &pb::RangeRequest,
        chunk_bytes: usize,
    ) -> Result<Self, Error> {
        Ok(Self {
            request: request.clone(),
            read_revision: view.resolve_revision(request.revision)?,
            revision: view.revision,
            chunk_keys: STREAM_FIRST_KEYS,
            chunk_bytes,
            sent: 0,
            done: false,
        })
    }

    /// Reads the next chunk. Returns `None` after the last one.
    pub(crate) fn next(
        &mut self,
        view: &ReadView<'_>,
    ) -> Option<Result<pb::RangeResponse, ReadError>> {
        if self.done {
            return None;
        }
        let chunk = if self.read_revision < view.compacted {
            Err(Error::Compacted.into())
        } else {
            self.chunk(view)
        };
        self.done |= chunk.is_err();
        Some(chunk)
    }

    fn chunk(&mut self, view: &ReadView<'_>) -> Result<pb::RangeResponse, ReadError> {
        let left = match usize::try_from(self.request.limit) {
            Ok(limit) if limit > 0 => limit - self.sent,
            _ => usize::MAX,
        };
        let keys = self.chunk_keys.min(left);

        let interval = Interval::new(&self.request.key, &self.request.range_end);
        let mut rest = view
            .live(&interval, self.read_revision)
            .map(|(key, key_version)| FoundKey {
                key,
                key_version,
                kv: None,
            });

        let wanted: Vec<FoundKey<'_>> = match self.request.count_only {
            true => Vec::new(),
            false => rest.by_ref().take(keys).collect(),
        };
        let wanted_len = wanted.len();
        let next = rest.next();
        let unsent = next.is_some();
        let (mut found, bytes) = self.read_records(view, wanted)?;
        let is_whole = found.len() == wanted_len;
        let is_last = is_whole && (self.request.count_only || !unsent || wanted_len == left);

        let resume = found.last().map(|found| found.key.clone());
        if self.request.sort_target() != SortTarget::Key {
            // Like a range request, this sorts one key more than the limit allows.
            found.extend(next.filter(|_| is_last && !self.request.count_only));
            view.sort(&self.request, &mut found)?;
            found.truncate(wanted_len);
        }

        let kvs = found
            .into_iter()
            .take_while(|_| !view.is_stopped())
            .map(|found| view.response_pair(&self.request, found))
            .collect::<Result<Vec<_>, _>>()?;
        self.sent += kvs.len();
        self.adjust_chunk_keys(bytes);
        if is_last {
            self.done = true;
            return Ok(self.last(view, kvs, unsent && !self.request.count_only));
        }

        if let Some(resume) = resume {
            self.request.key = [&resume[..], b"\0"].concat().into();
        }

        Ok(pb::RangeResponse {
            kvs,
            ..Default::default()
        })
    }

    /// Reads the records of the next chunk, unless only keys are requested. Returns the keys of the
    /// chunk and its approximate size. The chunk may have fewer keys than `wanted`.
    ///
    /// As in etcd, the number of keys follows from the size of the previous chunks. If large values
    /// follow small ones, such a chunk could have any size. So its bytes are limited too.
    fn read_records<'a>(
        &self,
        view: &ReadView<'_>,
        wanted: Vec<FoundKey<'a>>,
    ) -> Result<(Vec<FoundKey<'a>>, usize), Fatal> {
        let (mut read, mut bytes) = (Vec::with_capacity(wanted.len()), 0);
        for mut found in wanted {
            if !self.request.keys_only {
                found.kv = Some(view.record(found.key_version)?);
            }
            bytes += match &found.kv {
                Some(kv) => kv.as_encoded().len(),
                None => found.key.len(),
            };
            read.push(found);
            if bytes >= self.chunk_bytes.saturating_mul(2) || view.is_stopped() {
                break;
            }
        }
        Ok((read, bytes))
    }

    /// Doubles or halves the number of keys of the next chunk, depending on the bytes of this one.
    fn adjust_chunk_keys(&mut self, bytes: usize) {
        if bytes < self.chunk_bytes / 2 {
            self.chunk_keys = self.chunk_keys.saturating_mul(2);
        } else if bytes > self.chunk_bytes.saturating_mul(2) {
            self.chunk_keys = (self.chunk_keys / 2).max(1);
        }
    }

    fn last(&self, view: &ReadView<'_>, kvs: Vec<KeyValue>, more: bool) -> pb::RangeResponse {
        let interval = Interval::new(&self.request.key, &self.request.range_end);
        let rest = view.count(&interval, self.read_revision);
        let before = self.sent - kvs.len();
        pb::RangeResponse {
            header: Some(pb::ResponseHeader {
                revision: self.revision,
                ..Default::default()
            }),
            count: before as i64 + rest,
            kvs,
            more,
        }
    }
}
