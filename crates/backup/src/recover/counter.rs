//! Recovers a counter: a key whose version is the last id that was given out.

use anyhow::Result;
use catena_api::{Event, KeyValueView};
use catena_client::{Kv, pb::RangeRequest, request};
use catena_util::task::try_join_all;

use super::history;

/// The most writes of a counter at the same time.
const CONCURRENT_PUTS_MAX: usize = 100;

/// Whether the counter gives out ids again, and none of the earlier ones.
pub(super) async fn has_counted_further(store: &dyn Kv, earlier: &KeyValueView) -> Result<bool> {
    let present = read(store, earlier, 0).await?;
    Ok(present.is_some_and(|pair| pair.value.is_empty() && pair.version >= earlier.version))
}

/// The highest state that a backup's counter has had since the backup. `None` if that state is compacted.
pub(super) async fn last_state(
    store: &dyn Kv,
    saved: &KeyValueView,
) -> Result<Option<KeyValueView>> {
    let present = store.range(request::get(saved.key.clone())).await?;
    let head = present.header.unwrap_or_default().revision;

    let mut highest = None;
    let mut lowest_version = saved.version;
    let mut consider = |state: KeyValueView| {
        if state.key == saved.key && state.version >= lowest_version {
            lowest_version = state.version;
            highest = Some(state);
        }
    };

    // A binary search finds the first deletion, so that the history before it need not be read.
    let mut low = saved.mod_revision;
    let mut high = head;
    while low <= high {
        let middle = low.midpoint(high);
        match read(store, saved, middle).await {
            Ok(state) => {
                let created_at = state.as_ref().map(|state| state.create_revision);
                if created_at == Some(saved.create_revision) {
                    low = middle + 1;
                } else {
                    high = middle - 1;
                }
                if let Some(state) = state {
                    consider(state);
                }
            }
            Err(error) if error.is_compacted() => low = middle + 1,
            Err(error) => return Err(error.into()),
        }
    }

    // After that deletion, the counter may have been recovered, used, and deleted again.
    if low < head {
        let consider_event = |event: &Event| {
            if let Some(pair) = event.kv() {
                consider(pair.view());
            }
        };
        history::replay(store, low + 1..=head, consider_event).await?;
    }
    Ok(highest)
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
