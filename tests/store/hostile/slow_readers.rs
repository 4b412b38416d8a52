//! Clients that request much data and read none of it.

use std::time::Duration;

use anyhow::{Result, ensure};
use catena_api::etcd::etcdserverpb::{self as pb, watch_request::RequestUnion};
use framework::{WatchStream, message::range, wait_until};
use prost::Message;

use crate::{
    raw::http2::{DATA, RawConnection, call, frame, message},
    testbed::{Case, GROWTH_MIB, Testbed, case},
};

/// Number of clients in each case.
const CLIENTS: usize = 100;

/// Size of the stored data: 32 values of 512 KiB.
const STORED_MIB: u64 = 16;

/// The member's limit for range responses that clients have not yet read. Beyond it, large ranges
/// wait.
const UNREAD_RESPONSES_MIB: u64 = 128;

/// Ranges of unknown size that a member reads concurrently.
const CONCURRENT_RANGES: u64 = 4;

pub(crate) const CASES: &[Case] = &[
    case!(unread_range_responses_are_bounded),
    case!(unread_watch_events_are_bounded),
    case!(unread_range_streams_are_bounded),
    case!(slow_watcher_receives_every_event),
];

async fn store(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    for number in 0..STORED_MIB * 2 {
        client
            .put(format!("large/{number:03}"), vec![b'x'; 512 << 10])
            .await?;
    }
    Ok(())
}

/// Opens a connection with an initial window of `window` bytes, requests all keys and never reads
/// the response.
async fn request_unread(address: &str, path: &str, window: u32) -> Result<RawConnection> {
    let mut raw = RawConnection::open(address, &[(4, window)]).await?;
    let request = range("large/", "large0");
    raw.write(&call(1, path)).await?;
    raw.write(&message(1, &request.encode_to_vec())).await?;
    Ok(raw)
}

/// etcd issue #12342: a hundred clients request all data at once and read none of it. The member
/// buffers some responses, and lets the other requests wait. It drops the unread responses, so a
/// well-behaved client gets its turn (F4).
async fn unread_range_responses_are_bounded(testbed: &Testbed) -> Result<()> {
    // The buffered responses, briefly also in their form before encoding; the ranges being read;
    // caches.
    testbed
        .limit_growth(2 * UNREAD_RESPONSES_MIB + 2 * CONCURRENT_RANGES * STORED_MIB + GROWTH_MIB);
    store(testbed).await?;

    let mut readers = Vec::new();
    for reader in 0..CLIENTS {
        let window = if reader % 2 == 0 { 0 } else { 1 };
        readers.push(request_unread(&testbed.address(), "/etcdserverpb.KV/Range", window).await?);
    }

    wait_until(
        "a response is dropped",
        Duration::from_secs(60),
        async || {
            let metrics = framework::http_get(&testbed.address(), "/metrics")
                .await
                .ok()?;
            let mut lines = metrics.body.lines();
            let dropped = lines.find(|line| line.contains("\"response_bytes\""))?;
            (!dropped.ends_with(" 0")).then_some(())
        },
    )
    .await?;

    let client = testbed.client()?;
    ensure!(client.get("large/000").await?.count == 1);

    // The remaining readers fill the memory twice. Each further eight would take five seconds more.
    readers.drain(..CLIENTS - 16);
    ensure_all(client.range(range("large/", "large0")).await?.kvs.len())
}

fn ensure_all(count: usize) -> Result<()> {
    ensure!(count as u64 == STORED_MIB * 2, "{count} keys");
    Ok(())
}

/// A hundred watchers of all keys that never read their events, while much data is written.
async fn unread_watch_events_are_bounded(testbed: &Testbed) -> Result<()> {
    // For each watcher an event of 0.5 MB with a previous value of the same size, and both again in
    // encoded form.
    testbed.limit_growth(GROWTH_MIB + 3 * CLIENTS as u64);

    let create = pb::WatchCreateRequest {
        key: "large/".into(),
        range_end: "large0".into(),
        prev_kv: true,
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };

    let mut readers = Vec::new();
    for _ in 0..CLIENTS {
        let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
        raw.write(&call(1, "/etcdserverpb.Watch/Watch")).await?;
        let message = crate::raw::http2::envelope(&request.encode_to_vec());
        raw.write(&frame(DATA, 0, 1, &message)).await?;
        readers.push(raw);
    }

    for _ in 0..4 {
        store(testbed).await?;
    }
    Ok(())
}

/// RangeStream produces chunks on demand, and unread chunks share the memory of responses.
async fn unread_range_streams_are_bounded(testbed: &Testbed) -> Result<()> {
    testbed.limit_growth(GROWTH_MIB + UNREAD_RESPONSES_MIB);
    store(testbed).await?;
    let mut readers = Vec::new();
    for _ in 0..CLIENTS {
        readers.push(request_unread(&testbed.address(), "/etcdserverpb.KV/RangeStream", 1).await?);
    }
    let client = testbed.client()?;
    for round in 0..20 {
        client.put("meanwhile", round.to_string()).await?;
    }
    Ok(())
}

/// A watcher that starts to read after much more was written than the member buffers for it still
/// receives every event in order.
async fn slow_watcher_receives_every_event(testbed: &Testbed) -> Result<()> {
    const EVENTS: usize = 400;

    let client = testbed.client()?;
    let mut slow = WatchStream::open(&client);
    slow.create(pb::WatchCreateRequest {
        key: "slow".into(),
        ..Default::default()
    })
    .await?;

    let writer = testbed.client()?;
    for number in 0..EVENTS {
        writer
            .put("slow", format!("{number:05}").repeat(2000))
            .await?;
    }

    let events = slow.events(EVENTS).await?;
    ensure!(events.len() == EVENTS, "{} events", events.len());

    for (number, event) in events.iter().enumerate() {
        let expected = format!("PUT slow={number:05}");
        ensure!(event.starts_with(&expected), "not {expected}");
    }
    Ok(())
}
