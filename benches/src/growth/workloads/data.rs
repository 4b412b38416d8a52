//! The keys of a workload, and how they are loaded.

use anyhow::{Context, Result};
use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use framework::{
    message::{self, Op},
    prefix_end,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::client::Client;

/// The prefix of the objects. Like much application data, it begins with the name of a service.
pub(super) const OBJECTS: &str = "service-0/objects/";
const DELETED: &str = "service-0/objects/deleted/";
/// The last key below [`OBJECTS`]. Every update of an object ends with a put of this key, so its
/// version tells a watcher how many events there were.
pub(super) const SEQUENCE_KEY: &str = "service-0/objects/sequence";

/// The prefix of the keys that change only at the end of a trial.
pub(super) const SETTINGS: &str = "/settings/";
pub(super) const SETTING_COUNT: usize = 10;
/// The final value of the settings and of [`SEQUENCE_KEY`].
pub(super) const END: &str = "end";

const HISTORY_KEYS: usize = 1000;
const HISTORY_VALUE_BYTES: usize = 256;

// etcd allows 128 operations and 1.5 MiB in a transaction.
pub(super) const TXN_PUTS_MAX: usize = 125;
const TXN_BYTES_MAX: usize = 500_000;
const TXNS_IN_FLIGHT: usize = 4;

pub(super) fn object_key(index: usize) -> String {
    format!("{OBJECTS}item/{index:06}")
}

pub(super) fn setting_key(index: usize) -> String {
    format!("{SETTINGS}{index}")
}

/// A request for all keys with a prefix.
pub(super) fn prefix(prefix: &str) -> pb::RangeRequest {
    message::range(prefix.to_owned(), prefix_end(prefix.as_bytes()))
}

pub(super) fn random_value(bytes: usize) -> Bytes {
    let mut value = vec![0; bytes];
    StdRng::seed_from_u64(0).fill_bytes(&mut value);
    value.into()
}

pub(super) fn put_with_lease(key: String, lease: i64) -> pb::RequestOp {
    let mut put = message::put(key, "present");
    put.lease = lease;
    put.op()
}

pub(super) fn revision(header: Option<pb::ResponseHeader>) -> Result<i64> {
    Ok(header.context("the response has no header")?.revision)
}

/// The number of keys with a prefix.
pub(super) async fn count(client: &Client, key: &str) -> Result<usize> {
    let mut request = prefix(key);
    request.count_only = true;
    Ok(client.read(&request).await?.message.count.try_into()?)
}

/// Writes the objects and the settings, and leaves the deleted keys in the history.
pub(super) async fn load_keys(client: &Client) -> Result<()> {
    let data = client.state.plan.data;
    fill(client, data.objects, data.value_bytes, object_key).await?;

    let deleted_key = |index| format!("{DELETED}{index:06}");
    fill(client, data.deleted, HISTORY_VALUE_BYTES, deleted_key).await?;
    let delete = message::delete(DELETED, prefix_end(DELETED.as_bytes()));
    client.commit(vec![delete.op()]).await?;

    put_watched_keys(client, "start").await
}

/// Writes the history, on keys that no client reads or watches.
pub(super) async fn load_history(client: &Client) -> Result<()> {
    let data = client.state.plan.data;
    let key = |index| format!("/unrelated/{}", index % HISTORY_KEYS);
    fill(client, data.history, HISTORY_VALUE_BYTES, key).await?;

    if data.is_compacted {
        compact(client).await?;
    }
    Ok(())
}

/// Causes an event for every watch.
pub(super) async fn put_watched_keys(client: &Client, value: &'static str) -> Result<()> {
    let settings = (0..SETTING_COUNT).map(setting_key);
    let keys = settings.chain([object_key(0), SEQUENCE_KEY.to_owned()]);
    let puts = keys.map(|key| message::put(key, value).op()).collect();
    client.commit(puts).await
}

/// Compacts the whole history, and waits until the client's member has removed it.
pub(super) async fn compact(client: &Client) -> Result<()> {
    let current = client.read(&message::get(SEQUENCE_KEY)).await?;
    let request = pb::CompactionRequest {
        revision: revision(current.message.header)?,
        physical: true,
    };
    Ok(client.write(&request).await?)
}

async fn fill(
    client: &Client,
    count: usize,
    value_bytes: usize,
    key: fn(usize) -> String,
) -> Result<()> {
    let value = random_value(value_bytes);
    let batch = TXN_PUTS_MAX.min(TXN_BYTES_MAX / value_bytes);
    let commits = (0..count).step_by(batch).map(|first| {
        let keys = (first..count).take(batch).map(key);
        client.commit(
            keys.map(|key| message::put(key, value.clone()).op())
                .collect(),
        )
    });
    stream::iter(commits)
        .buffered(TXNS_IN_FLIGHT)
        .try_collect()
        .await
}
