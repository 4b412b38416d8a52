//! Clients that list or count the objects.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tonic::Code;

use crate::growth::workloads::{
    client::Client,
    data::{self, OBJECTS},
    plan::{DURATION, EVENT_TIME},
};

/// The page size of Kubernetes.
const PAGE_KEYS: usize = 500;
const PAGE_BYTES_MAX: usize = 2_000_000;
const COUNTS_PER_SEC: usize = 4;

/// Paged and slow lists begin this long before the event, and unpaged lists this long after it.
const EVENT_OFFSET: Duration = Duration::from_millis(100);

/// Twice the rate that Catena demands of a reader while other responses wait for memory.
const SLOW_BYTES_PER_SEC: u32 = 2 << 20;
/// A slow client reads for about four seconds.
const SLOW_LIST_BYTES: usize = 4 * SLOW_BYTES_PER_SEC as usize;
const SLOW_LIST_KEYS_MAX: usize = 20_000;

/// All these clients list at the same time, as they do after a restart.
pub(crate) async fn unpaged(client: Client) -> Result<()> {
    let plan = client.state.plan;
    let rounds = plan.list_rounds(plan.clients.unpaged_listers);
    repeat(&client, EVENT_TIME + EVENT_OFFSET, rounds, 0).await;
    Ok(())
}

pub(crate) async fn paged(client: Client) -> Result<()> {
    let plan = client.state.plan;
    let rounds = plan.list_rounds(plan.clients.paged_listers);
    let limit = PAGE_KEYS.min(PAGE_BYTES_MAX / plan.data.value_bytes);
    repeat(&client, EVENT_TIME - EVENT_OFFSET, rounds, limit).await;
    Ok(())
}

/// Reads one large page.
pub(crate) async fn slow(mut client: Client) -> Result<()> {
    client.bytes_per_sec = Some(SLOW_BYTES_PER_SEC);
    let limit = SLOW_LIST_KEYS_MAX.min(SLOW_LIST_BYTES / client.state.plan.data.value_bytes);
    let mut request = data::prefix(OBJECTS);
    request.limit = limit.try_into()?;

    client.state.reach(EVENT_TIME - EVENT_OFFSET).await;
    let page = client.read(&request).await?;
    check_size(page.items, limit.min(key_count(&client)))
}

pub(crate) async fn count(client: Client) -> Result<()> {
    let client = &client;
    let count = |_| async move {
        let result = data::count(client, OBJECTS).await;
        client.check(result.and_then(|keys| check_size(keys, key_count(client))));
    };
    client.state.at_rate(COUNTS_PER_SEC, count).await;
    Ok(())
}

async fn repeat(client: &Client, first: Duration, rounds: usize, limit: usize) {
    let interval = (DURATION - first) / rounds as u32;
    for round in 0..rounds {
        client.state.reach(first + interval * round as u32).await;
        client.check(list(client, limit).await);
    }
}

/// Lists all objects at one revision, in pages of `limit` keys. A limit of 0 asks for all at once.
async fn list(client: &Client, limit: usize) -> Result<()> {
    let mut first_page = data::prefix(OBJECTS);
    first_page.limit = limit.try_into()?;

    let mut request = first_page.clone();
    let mut keys = 0;
    loop {
        let page = match client.read(&request).await {
            // The revision of the list was compacted.
            Err(status) if status.code() == Code::OutOfRange && request.revision > 0 => {
                request = first_page.clone();
                keys = 0;
                continue;
            }
            result => result?,
        };

        // Each page counts the rest of the range.
        check_size(
            keys + usize::try_from(page.message.count)?,
            key_count(client),
        )?;
        keys += page.items;
        if !page.message.more {
            return check_size(keys, key_count(client));
        }

        let last = page.message.kvs.last().context("a page is empty")?;
        request.key = [&last.key()[..], &[0]].concat().into();
        if request.revision == 0 {
            request.revision = data::revision(page.message.header)?;
        }
    }
}

/// The objects and their sequence key.
fn key_count(client: &Client) -> usize {
    client.state.plan.data.objects + 1
}

fn check_size(keys: usize, expected: usize) -> Result<()> {
    ensure!(keys == expected, "found {keys} keys instead of {expected}");
    Ok(())
}
