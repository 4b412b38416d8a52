//! [`Pages`]: reads a range that may hold any amount of an application's data.

use catena_client::{
    Kv, Result,
    pb::{KeyValueView, RangeRequest},
};

/// The size that a page should have. Smaller pages would cost etcd more, because it counts the rest
/// of the range for each page.
const PAGE_BYTES: usize = 2 << 20;

/// What a key takes besides its name and its value.
const KEY_OVERHEAD_BYTES: usize = 32;

/// The keys of the first page, with and without values. One value can have over a megabyte.
const FIRST_VALUES: i64 = 32;
const FIRST_KEYS: i64 = 2000;

/// A page has at most this multiple of the keys of the previous one, in case later values are larger.
const GROWTH_MAX: usize = 8;

/// The pages of a range, all at one revision.
///
/// If the request has no revision, the first page sets it. A compaction then moves the remaining pages
/// to the latest revision, and is no error.
pub(super) struct Pages<'a> {
    kv: &'a dyn Kv,
    /// `None` after the last page.
    request: Option<RangeRequest>,
    is_revision_given: bool,
}

impl<'a> Pages<'a> {
    pub(super) fn new(kv: &'a dyn Kv, range: RangeRequest) -> Self {
        let limit = if range.keys_only {
            FIRST_KEYS
        } else {
            FIRST_VALUES
        };
        Self {
            kv,
            is_revision_given: range.revision != 0,
            request: Some(RangeRequest { limit, ..range }),
        }
    }

    /// The next page. Its keys and values share one buffer, so copy those that you keep.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<KeyValueView>>> {
        let Some(request) = &mut self.request else {
            return Ok(None);
        };

        let response = match self.kv.range(request.clone()).await {
            Err(error) if error.is_compacted() && !self.is_revision_given => {
                request.revision = 0;
                self.kv.range(request.clone()).await?
            }
            response => response?,
        };
        if request.revision == 0 {
            request.revision = response.header.unwrap_or_default().revision;
        }

        let page = Vec::from_iter(response.kvs.iter().map(|kv| kv.view()));
        match page.last() {
            Some(last) if response.more => {
                request.key = [&last.key[..], b"\0"].concat().into();
                request.limit = next_limit(&page);
            }
            Some(_) | None => self.request = None,
        }
        Ok(Some(page))
    }
}

/// The number of keys that fill a page, if they are like those of `page`, which is not empty.
fn next_limit(page: &[KeyValueView]) -> i64 {
    let size = |kv: &KeyValueView| kv.key.len() + kv.value.len() + KEY_OVERHEAD_BYTES;
    let average = page.iter().map(size).sum::<usize>() / page.len();
    let limit = (PAGE_BYTES / average).clamp(1, page.len() * GROWTH_MAX);
    i64::try_from(limit).unwrap_or(i64::MAX)
}
