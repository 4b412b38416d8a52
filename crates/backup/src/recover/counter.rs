//! Recovers a counter: a key whose version is the last id that was given out.

use anyhow::Result;
use catena_api::KeyValueView;
use catena_client::{Kv, pb::RangeRequest, request};
use catena_util::task::try_join_all;

/// The most writes of a counter at the same time.
const CONCURRENT_PUTS_MAX: usize = 100;

/// Whether the counter gives out ids again, and none of the earlier ones.
pub(super) async fn has_counted_further(store: &dyn Kv, earlier: &KeyValueView) -> Result<bool> {
    let present = read(store, earlier, 0).await?;
    Ok(present.is_some_and(|pair| pair.value.is_empty() && pair.version >= earlier.version))
}

/// The last state of a backup's counter before its deletion, by a binary search over the store's
/// revisions. `None` if that state is compacted.
pub(super) async fn last_state(
    store: &dyn Kv,
    saved: &KeyValueView,
) -> Result<Option<KeyValueView>> {
    let present = store.range(request::get(saved.key.clone())).await?;
    let mut low = saved.mod_revision;
    let mut high = present.header.unwrap_or_default().revision;

    let mut last = None;
    while low <= high {
        let middle = low.midpoint(high);
        match read(store, saved, middle).await {
            Ok(Some(pair)) if pair.create_revision == saved.create_revision => {
                last = Some(pair);
                low = middle + 1;
            }
            Ok(_) => high = middle - 1,
            Err(error) if error.is_compacted() => low = middle + 1,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(last.filter(|last| last.version >= saved.version))
}

/// Writes the counter until it has its earlier version. A store has no other way to set a version. Only the
/// last write leaves the value empty, so no id is given out on the way.
pub(super) async fn raise(store: &dyn Kv, earlier: &KeyValueView) -> Result<()> {
    let put = |value: &'static str| store.put(request::put(earlier.key.clone(), value));
    loop {
        let present = read(store, earlier, 0).await?;
        let lacking = earlier.version - present.map_or(0, |pair| pair.version);
        if lacking <= 1 {
            put("").await?;
            return Ok(());
        }
        let puts = (1..lacking).take(CONCURRENT_PUTS_MAX);
        try_join_all(puts.map(|_| put("being recovered"))).await?;
    }
}

/// The revision 0 is the present one.
async fn read(
    store: &dyn Kv,
    counter: &KeyValueView,
    revision: i64,
) -> catena_client::Result<Option<KeyValueView>> {
    let request = RangeRequest {
        revision,
        ..request::get(counter.key.clone())
    };
    let found = store.range(request).await?;
    Ok(found.kvs.first().map(|pair| pair.view()))
}
