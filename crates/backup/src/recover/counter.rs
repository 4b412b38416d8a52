//! Recovers a counter: a key whose version is the last id that was given out.
//!
//! A backup lacks the ids that were given out after it, so its own version is too low.
//!
//! | the store's history | the counter is raised to |
//! |---|---|
//! | has the counter's last state | that state |
//! | is compacted | the backup's version, plus one for each revision that is missing |
//! | lacks too many revisions, or has never had the counter | `--last-user-id`, which is then required |

use anyhow::{Context, Result, bail, ensure};
use catena_api::{Event, KeyValueView};
use catena_client::{
    Kv,
    pb::{LeaseTimeToLiveRequest, RangeRequest},
    request,
};
use catena_data::counter_marker;
use catena_key_roots::Key;
use catena_terminal::print_to_stderr;
use catena_util::task::try_join_all;

use super::{changes::shown, history};

/// The most writes of a counter at the same time.
const CONCURRENT_PUTS_MAX: usize = 100;

/// The most ids that are skipped without `--last-user-id`. Each costs one write.
const SKIPPED_IDS_MAX: i64 = 100_000;

/// How far `--last-user-id` may be above the backup's last id, so that a typo does not fill the store.
const GIVEN_IDS_MAX: i64 = 10_000_000;

/// Whether the counter gives out ids again, and none of the earlier ones.
pub(super) async fn has_counted_further(store: &dyn Kv, earlier: &KeyValueView) -> Result<bool> {
    let present = read(store, earlier, 0).await?;
    Ok(present.is_some_and(|pair| pair.value.is_empty() && pair.version >= earlier.version))
}

/// The version to which a backup's counter must be raised. `given` is `--last-user-id`.
pub(super) async fn last_id(
    store: &dyn Kv,
    saved: &KeyValueView,
    backup_revision: i64,
    given: Option<i64>,
) -> Result<i64> {
    let (key, saved_id) = (shown(&saved.key), saved.version);
    let trace = Trace::read(store, saved, backup_revision).await;
    let trace = trace.context("cannot read the history of the store")?;

    if let Some(given) = given {
        ensure!(
            given - saved_id <= GIVEN_IDS_MAX,
            "--last-user-id may be at most {GIVEN_IDS_MAX} above the last id in the backup, which is \
             {saved_id}"
        );
        ensure!(
            given >= saved_id || trace.last_id.is_some(),
            "--last-user-id is below the last id in the backup, which is {saved_id} in {key}"
        );
        return Ok(given.max(trace.last_id.unwrap_or_default()));
    }

    match (trace.last_id, trace.missing_ids_max) {
        (Some(last_id), _) => Ok(last_id),
        (None, Some(skipped @ ..=SKIPPED_IDS_MAX)) => {
            let highest = saved_id + skipped;
            print_to_stderr(format_args!(
                "the history of {key} is compacted, so the ids up to {highest} are skipped: users who \
                 have signed up after the backup may have had them"
            ));
            Ok(highest)
        }
        (None, _) => bail!(
            "nothing was changed, because the store does not know the last id in {key}. In the backup it \
             is {saved_id}, but new users must not get the ids, and with them the orders, of users who \
             have signed up since. Add --last-user-id with a number that no id has exceeded. \
             Mind that each restore has skipped ids; a number that is too high only leaves a gap"
        ),
    }
}

/// What the store's history says about a counter since a backup.
#[derive(Default)]
struct Trace {
    /// The highest version, if the history has it.
    last_id: Option<i64>,
    /// The most ids that compacted revisions can have given out since the backup: one each.
    missing_ids_max: Option<i64>,
}

impl Trace {
    async fn read(store: &dyn Kv, saved: &KeyValueView, backup_revision: i64) -> Result<Self> {
        let present = store.range(request::get(saved.key.clone())).await?;
        let head = present.header.unwrap_or_default().revision;

        let mut trace = Self::default();
        if let Some(pair) = present.kvs.first() {
            trace.add(saved, &pair.view());
        }

        let deleted_at = trace
            .find_deletion(store, saved, backup_revision, head)
            .await?;

        // After that deletion, the counter may have been recovered, used, and deleted again.
        if deleted_at < head {
            let add_event = |event: &Event| {
                if let Some(pair) = event.kv() {
                    trace.add(saved, &pair.view());
                }
            };
            history::replay(store, deleted_at + 1..=head, add_event).await?;
        }

        // The revisions of another store say nothing about the backup's ids.
        if !saved.value.is_empty() || !has_had_counter(store, saved).await? {
            trace.missing_ids_max = None;
        }
        Ok(trace)
    }

    /// The first revision that is not compacted and lacks the backup's counter; above `head` if there is
    /// none. It is a binary search, so that the history before that revision need not be read.
    async fn find_deletion(
        &mut self,
        store: &dyn Kv,
        saved: &KeyValueView,
        backup_revision: i64,
        head: i64,
    ) -> Result<i64> {
        let (mut low, mut high) = (backup_revision, head);
        while low <= high {
            let middle = low.midpoint(high);
            match read(store, saved, middle).await {
                Ok(Some(state)) => {
                    self.add(saved, &state);
                    if state.create_revision == saved.create_revision {
                        low = middle + 1;
                    } else {
                        high = middle - 1;
                    }
                }
                Ok(None) => high = middle - 1,
                Err(error) if error.is_compacted() => {
                    low = middle + 1;
                    self.missing_ids_max = Some(low - backup_revision);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(low)
    }

    /// A counter counts only once it has been open, because a recovery may have been interrupted while
    /// it raised the counter.
    fn add(&mut self, saved: &KeyValueView, state: &KeyValueView) {
        let was_open = state.create_revision == saved.create_revision && saved.value.is_empty();
        if state.key == saved.key
            && state.version >= saved.version
            && (was_open || state.value.is_empty())
        {
            self.last_id = self.last_id.max(Some(state.version));
        }
    }
}

/// The user service leaves a lease as a marker, which outlasts the deletion of all keys.
async fn has_had_counter(store: &dyn Kv, counter: &KeyValueView) -> Result<bool> {
    let request = LeaseTimeToLiveRequest {
        id: counter_marker(Key::of(&counter.key).namespace),
        keys: false,
    };
    Ok(store.lease_time_to_live(request).await?.ttl >= 0)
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
