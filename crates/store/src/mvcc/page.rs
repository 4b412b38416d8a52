//! Pages and counts of a range.
//!
//! Each response has the number of all keys in its range, whatever its limit. If every page counted
//! the rest of a list again, a list in pages would take quadratic time. So a page remembers how many
//! keys follow it, and the next page at the same revision finds that number:
//!
//! ```text
//!   get a..z, limit 2     returns a, b    counts 25 keys             remembers: b\0..z has 23
//!   get b\0..z, limit 2   returns c, d    finds that b\0..z has 23   remembers: d\0..z has 21
//! ```

use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{self as pb, range_request::SortOrder};

use super::{
    index::{Key, KeyVersion},
    interval::{Interval, IntervalEnd},
    read_view::{FoundKey, ReadView, passes_filters},
};

/// The first keys of a range.
struct Page<'a> {
    /// Has one key more than the limit if there are more.
    found: Vec<FoundKey<'a>>,
    /// Number of keys that were looked at, including those that a filter has excluded.
    seen: i64,
    /// The value of `seen` when the limit was reached.
    seen_at_limit: i64,
}

impl<'a> Page<'a> {
    fn fill(
        keys: impl Iterator<Item = (&'a Key, KeyVersion)>,
        request: &pb::RangeRequest,
        limit: usize,
    ) -> Self {
        let mut page = Self {
            found: Vec::new(),
            seen: 0,
            seen_at_limit: 0,
        };

        for (key, key_version) in keys {
            page.seen += 1;
            if !passes_filters(request, &key_version) {
                continue;
            }

            page.found.push(FoundKey {
                key,
                key_version,
                kv: None,
            });
            if page.found.len() == limit {
                page.seen_at_limit = page.seen;
            } else if page.found.len() > limit {
                break;
            }
        }
        page
    }
}

impl<'a> ReadView<'a> {
    /// The keys that pass the filters, in ascending order, and the number of all keys. With a
    /// `limit`, which is not 0, these are only the `limit + 1` keys that come first in the
    /// requested direction.
    pub(super) fn find(
        &self,
        request: &pb::RangeRequest,
        interval: &'a Interval,
        at: i64,
        limit: Option<usize>,
    ) -> (Vec<FoundKey<'a>>, i64) {
        let is_descending = limit.is_some() && request.sort_order() == SortOrder::Descend;
        let limit = limit.unwrap_or(usize::MAX);
        let histories = self.index.histories(interval);
        let mut page = if is_descending {
            Page::fill(self.live_among(histories.rev(), at), request, limit)
        } else {
            Page::fill(self.live_among(histories, at), request, limit)
        };

        let mut count = page.seen;
        if page.found.len() > limit {
            count = self.count(interval, at);
            let rest = rest_after(interval, page.found[limit - 1].key, is_descending);
            self.remember_count(&rest, at, count - page.seen_at_limit);
        }

        if is_descending {
            page.found.reverse();
        }
        (page.found, count)
    }

    /// The number of keys in an interval.
    pub(super) fn count(&self, interval: &Interval, at: i64) -> i64 {
        let tail = self
            .cache
            .and_then(|cache| cache.counted_tail(interval, at));
        let Some((tail_start, tail_count)) = tail else {
            let count = self.live(interval, at).count() as i64;
            self.remember_count(interval, at, count);
            return count;
        };

        let head = Interval {
            start: interval.start.clone(),
            end: IntervalEnd::Before(tail_start),
        };
        self.live(&head, at).count() as i64 + tail_count
    }

    fn remember_count(&self, interval: &Interval, at: i64, count: i64) {
        // A read that was stopped has not counted all keys.
        if let Some(cache) = self.cache
            && interval.end != IntervalEnd::Single
            && !self.is_stopped()
        {
            cache.remember_count(interval, at, count);
        }
    }
}

/// The interval of the next page.
fn rest_after(interval: &Interval, last_key: &[u8], is_descending: bool) -> Interval {
    let mut rest = interval.clone();
    if is_descending {
        rest.end = IntervalEnd::Before(Bytes::copy_from_slice(last_key));
    } else {
        rest.start = [last_key, b"\0"].concat().into();
    }
    rest
}
