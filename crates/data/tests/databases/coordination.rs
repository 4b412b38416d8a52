//! The outbox, the barrier, leases and ids.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;
use catena_data::{Bucket, Ids, Lease, Message, Tables, now_ms, outbox, values};
use catena_util::task::spawn;
use framework::{case, wait_until};
use futures_util::future::try_join_all;
use tokio_util::sync::CancellationToken;

use crate::{
    Backend, Case, TIMEOUT,
    backend::{ITEMS, connect, integers, retry},
};

pub(crate) const CASES: &[Case] = &[
    case!(the_outbox_keeps_a_message_that_commits_late),
    case!(a_transaction_publishes_more_than_a_packet_holds),
    case!(one_of_concurrent_transactions_passes_the_barrier),
    case!(only_old_records_of_the_own_barrier_are_trimmed),
    case!(a_lease_passes_on_when_it_is_released_or_expires),
    case!(ids_are_unique_and_increase),
    case!(work_continues_after_the_clock_has_gone_back),
];

async fn the_outbox_keeps_a_message_that_commits_late(backend: &Backend) -> Result<()> {
    let url = backend.url().await?;
    let database = connect(&url, &ITEMS).await?;
    let [late, early] = ["late", "early"].map(|key| Message::new("t", key, [0, 255]));
    let mut tx = database.begin().await?;
    tx.publish(early.clone())?;
    tx.commit().await?;

    // A commit that has taken a smaller id, and has not ended.
    let mut slow = database.begin().await?;
    let insert = "INSERT INTO catena_outbox VALUES (-1, 'test', 0, ?)";
    slow.execute(insert, values![late.encode()]).await?;

    let (ids, messages) = outbox::oldest(&database).await?;
    assert_eq!(messages, [early]);
    slow.commit().await?;
    outbox::delete(&database, &ids).await?;
    assert_eq!(outbox::oldest(&database).await?.1, [late]);
    assert_eq!(outbox::backlog(&database).await?.messages, 1);

    let other_service = connect(&url, &Tables::new("other", &[])).await?;
    assert_eq!(outbox::oldest(&other_service).await?.1, []);
    Ok(())
}

async fn a_transaction_publishes_more_than_a_packet_holds(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    let mut tx = database.begin().await?;
    for _ in 0..64 {
        tx.publish(Message::new("t", "k", vec![255; 256 << 10]))?;
    }
    tx.commit().await?;
    assert_eq!(outbox::backlog(&database).await?.messages, 64);
    Ok(())
}

async fn one_of_concurrent_transactions_passes_the_barrier(backend: &Backend) -> Result<()> {
    let url = backend.url().await?;
    let databases = [connect(&url, &ITEMS).await?, connect(&url, &ITEMS).await?];
    let mut abandoned = databases[0].begin().await?;
    assert!(abandoned.first_time("step 0").await?);
    drop(abandoned);

    let attempts = (0..24).map(|attempt: i64| {
        let (database, step) = (&databases[usize::from(attempt % 2 == 0)], attempt / 6);
        retry(async move || {
            let mut tx = database.begin().await?;
            if tx.first_time(&format!("step {step}")).await? {
                tx.execute("INSERT INTO items VALUES (?, ?)", values![attempt, step])
                    .await?;
            }
            tx.commit().await
        })
    });

    try_join_all(attempts).await?;
    let steps = integers(&databases[0], "SELECT amount FROM items ORDER BY amount").await?;
    assert_eq!(steps, [0, 1, 2, 3]);
    Ok(())
}

async fn only_old_records_of_the_own_barrier_are_trimmed(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    let mut rows: Vec<_> = (0..1500)
        .map(|ms| values!["test", ms.to_string(), ms])
        .collect();
    rows.push(values!["other", "0", 0]);

    let mut tx = database.begin().await?;
    tx.insert_rows("catena_barrier (owner, name, created_ms)", rows)
        .await?;
    tx.commit().await?;
    assert!(database.trim_barrier(1499).await?);
    assert!(!database.trim_barrier(1499).await?);

    let left = "SELECT created_ms FROM catena_barrier ORDER BY created_ms";
    assert_eq!(integers(&database, left).await?, [0, 1499]);

    let mut tx = database.begin().await?;
    assert!(tx.first_time("0").await? && !tx.first_time("1499").await?);
    Ok(())
}

async fn a_lease_passes_on_when_it_is_released_or_expires(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    let compete = |duration| {
        let stop = CancellationToken::new();
        let (lease, task) = Lease::new(database.clone(), duration, stop.clone());
        (lease, stop, spawn(task))
    };

    let short = Duration::from_millis(300);
    let (mut first, stop, task) = compete(TIMEOUT);
    first.held().await;
    let (mut second, _, killed) = compete(short);
    assert!(tokio::time::timeout(short, second.held()).await.is_err());

    stop.cancel();
    task.await?;
    assert!(!first.is_held());
    second.held().await;
    killed.abort();

    let (third, ..) = compete(short);
    wait_until("the lease expires", TIMEOUT, async || {
        third.is_held().then_some(())
    })
    .await
}

async fn ids_are_unique_and_increase(backend: &Backend) -> Result<()> {
    let database = backend.open(&ITEMS).await?;
    let (bucket, before) = (Bucket::of_user("alice"), now_ms());
    let generate = async |_| -> Result<Vec<i64>> {
        let (generator, mut ids) = (Ids::new(database.clone()), Vec::new());
        for _ in 0..2000 {
            ids.push(retry(async || generator.next(bucket).await).await?);
            tokio::task::yield_now().await;
        }
        Ok(ids)
    };

    let lists = try_join_all((0..4).map(generate)).await?;
    assert!(lists.iter().all(|ids| ids.is_sorted()));
    let all = BTreeSet::from_iter(lists.concat());
    assert_eq!(all.len(), 8000);

    // The database's clock is this machine's, apart from rounding.
    let period = Ids::first_at(before - 10)..Ids::first_at(now_ms() + 1000);
    assert!(
        all.iter()
            .all(|id| period.contains(id) && Bucket::of_id(*id) == bucket)
    );
    Ok(())
}

/// The leases of a process that has died end a day ahead.
async fn work_continues_after_the_clock_has_gone_back(backend: &Backend) -> Result<()> {
    let (database, tomorrow) = (backend.open(&ITEMS).await?, now_ms() + 86_400_000);
    for name in ["test", "test/ids/0"] {
        let insert = "INSERT INTO catena_leases VALUES (?, 7, ?)";
        database.execute(insert, values![name, tomorrow]).await?;
    }

    let (mut lease, task) = Lease::new(database.clone(), TIMEOUT, CancellationToken::new());
    spawn(task);
    lease.held().await;
    Ids::new(database.clone())
        .next(Bucket::of_user("a"))
        .await?;

    let worker = "SELECT holder FROM catena_leases WHERE name = 'test/ids/0'";
    assert_eq!(
        integers(&database, worker).await?,
        [7],
        "its ids would be made again"
    );
    Ok(())
}
