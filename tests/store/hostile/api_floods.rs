//! Tens of thousands of streams, watches and leases.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb::{self as pb, watch_request::RequestUnion};
use framework::{Client, WatchStream};
use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use crate::testbed::{Case, Testbed, case};

/// Time limit of one flood, on a slow and busy machine.
const FLOOD_TIMEOUT: Duration = Duration::from_secs(100);

/// The maximum number of watches on one stream.
const WATCHES_MAX: usize = 1 << 16;

pub(crate) const CASES: &[Case] = &[
    case!(thousands_of_watch_streams_are_served),
    case!(watches_beyond_the_stream_limit_are_refused),
    case!(unread_progress_responses_are_bounded),
    case!(ten_thousand_leases_are_granted_and_revoked),
    case!(renewals_of_unknown_leases_return_ttl_zero),
];

/// 4,500 watch streams on five connections.
async fn thousands_of_watch_streams_are_served(testbed: &Testbed) -> Result<()> {
    let mut streams = Vec::new();
    for _ in 0..5 {
        let client = testbed.client()?;
        for _ in 0..900 {
            streams.push(WatchStream::open(&client));
        }
    }

    for stream in &mut streams {
        stream.create(watch_request()).await?;
    }
    testbed.client()?.put("seen", "by all").await?;

    for stream in &mut streams {
        loop {
            let response = stream.next().await?;
            let seen = response.events.iter().filter_map(|event| event.kv());
            if seen.into_iter().any(|kv| kv.key() == "seen") {
                break;
            }
        }
    }
    Ok(())
}

fn watch_request() -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: "seen".into(),
        ..Default::default()
    }
}

/// 70,000 watches are created on one stream. Those beyond the limit are answered as created and
/// canceled, with a reason.
async fn watches_beyond_the_stream_limit_are_refused(testbed: &Testbed) -> Result<()> {
    const CREATIONS: usize = 70_000;

    // 65,536 watches of about 2 KB each, including their index.
    testbed.limit_growth(256);

    let client = testbed.client()?;
    let requests = stream::iter(0..CREATIONS).map(|number| {
        let create = pb::WatchCreateRequest {
            key: format!("key {number}").into(),
            ..Default::default()
        };
        pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        }
    });

    // Keeps the stream open after the last request.
    let requests = requests.chain(stream::pending());
    let mut responses = client.watch().watch(requests).await?.into_inner();
    let answered = timeout(FLOOD_TIMEOUT, async {
        let (mut created, mut refused) = (0, Vec::new());
        while created + refused.len() < CREATIONS {
            let response = responses.message().await?.context("the stream ended")?;
            match response.canceled {
                false => created += 1,
                true => refused.push(response.cancel_reason),
            }
        }
        anyhow::Ok((created, refused))
    });

    let (created, refused) = answered.await.context("the flood takes too long")??;
    ensure!(created == WATCHES_MAX, "{created} created");
    ensure!(
        refused
            .iter()
            .all(|reason| reason == "etcdserver: too many watches on one stream"),
        "{:?}",
        refused.first()
    );
    Ok(())
}

/// 200,000 progress requests whose responses are not read.
async fn unread_progress_responses_are_bounded(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    let create = pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(watch_request())),
    };

    let progress = pb::WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})),
    };
    let requests =
        stream::iter(std::iter::once(create).chain(std::iter::repeat_n(progress, 200_000)));
    let responses = client
        .watch()
        .watch(requests.chain(stream::pending()))
        .await?;

    tokio::time::sleep(Duration::from_secs(3)).await;
    drop(responses);
    Ok(())
}

/// Ten thousand leases are granted and revoked by hundreds of concurrent calls.
async fn ten_thousand_leases_are_granted_and_revoked(testbed: &Testbed) -> Result<()> {
    const LEASES: i64 = 10_000;
    let client = testbed.client()?;
    let granted = timeout(FLOOD_TIMEOUT, each_of(1..=LEASES, &client, grant));
    granted.await.context("granting takes too long")??;
    ensure!(client.leases().await?.len() == usize::try_from(LEASES)?);
    let revoked = timeout(FLOOD_TIMEOUT, each_of(1..=LEASES, &client, revoke));
    revoked.await.context("revoking takes too long")??;
    ensure!(client.leases().await?.is_empty());
    Ok(())
}

async fn grant(client: Client, id: i64) -> Result<()> {
    client.grant(600, id).await?;
    Ok(())
}

async fn revoke(client: Client, id: i64) -> Result<()> {
    client.revoke(id).await?;
    Ok(())
}

/// Runs `call` for each id, 300 at a time.
async fn each_of<F: Future<Output = Result<()>>>(
    ids: impl Iterator<Item = i64>,
    client: &Client,
    call: impl Fn(Client, i64) -> F,
) -> Result<()> {
    let mut calls = stream::iter(ids.map(|id| call(client.clone(), id))).buffer_unordered(300);
    while let Some(called) = calls.next().await {
        called?;
    }
    Ok(())
}

/// A keep-alive stream with unknown lease ids only. Each is answered with TTL 0.
async fn renewals_of_unknown_leases_return_ttl_zero(testbed: &Testbed) -> Result<()> {
    const RENEWALS: usize = 50_000;

    let client = testbed.client()?;
    let ids = (0..RENEWALS).map(|id| pb::LeaseKeepAliveRequest { id: id as i64 });
    let renewed = timeout(FLOOD_TIMEOUT, async {
        let answers = client.lease().lease_keep_alive(stream::iter(ids)).await?;
        let mut answers = answers.into_inner();
        let mut count = 0;
        while let Some(answer) = answers.message().await? {
            ensure!(answer.ttl == 0, "{answer:?}");
            count += 1;
        }
        Ok(count)
    });

    let count = renewed.await.context("the flood takes too long")??;
    ensure!(count == RENEWALS, "{count} answers");
    Ok(())
}
