//! Inspecting and changing topics, groups and dead letters.

use std::{
    cell::Cell,
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use anyhow::{Result, bail};
use catena_middleware::reasons::{CONFLICT, INVALID_PARAM, NOT_FOUND};
use catena_queue::{PARTITION_LOST, QUEUE_UNAVAILABLE, dead_letters};
use framework::{case, wait_until};
use tokio::{
    time::{sleep, timeout},
    try_join,
};

use crate::{
    Case,
    fixture::{Fixture, WAIT, assert_fails, assert_received, connect, receive},
};

pub(crate) const CASES: &[Case] = &[
    case!(no_partition_is_added_while_a_group_lags),
    case!(new_partitions_keep_the_order_under_load),
    case!(a_group_without_members_can_be_deleted),
    case!(read_needs_no_group),
    case!(dead_letters_are_listed_replayed_and_discarded),
];

async fn new_partitions_keep_the_order_under_load(f: &Fixture) -> Result<()> {
    const BATCH: u32 = 40;

    let mut member = f.subscribe("g").await?;
    let operator = connect(&f.url, |_| ()).await?;
    let (has_grown, total, seen) = (Cell::new(false), Cell::new(None), Cell::new(0));
    let last_refusal = Cell::new(None);
    let publish = async {
        let (mut published, mut batches_left) = (Vec::new(), 5);
        while batches_left > 0 {
            batches_left -= u32::from(has_grown.get());
            let first = published.len() as u32;
            let batch = f.messages(first..first + BATCH, 20);
            while let Err(error) = f.queue.publish(&batch).await {
                assert!(error.is(&QUEUE_UNAVAILABLE), "{error:?}");
                last_refusal.set(Some(error));
                sleep(Duration::from_millis(100)).await;
            }
            published.extend(batch);
            sleep(Duration::from_millis(50)).await;
        }
        total.set(Some(published.len()));
        anyhow::Ok(published)
    };

    let consume = async {
        let (mut first_copies, mut ids) = (Vec::new(), HashSet::new());
        while total.get() != Some(first_copies.len()) {
            let mut batch = member.receive().await?;
            // Order between partitions is not promised, so the new ones go first.
            batch.sort_by_key(|delivery| std::cmp::Reverse(delivery.partition));
            batch.retain(|delivery| ids.insert(delivery.message.id.clone()));
            first_copies.extend(batch);
            seen.set(first_copies.len());
            sleep(Duration::from_millis(200)).await;
            match member.commit().await {
                Err(error) if error.is(&PARTITION_LOST) => {}
                result => result?,
            }
        }
        Ok(first_copies)
    };

    let grow = async {
        wait_until("messages flow", WAIT, async || {
            (seen.get() > 0).then_some(())
        })
        .await?;
        operator.set_partitions(&f.topic, 7).await?;
        has_grown.set(true);
        Ok(())
    };

    let Ok(result) = timeout(WAIT, async { try_join!(publish, consume, grow) }).await else {
        bail!(
            "has grown: {}; received {} of {:?}; last refusal: {:?}; {:?}",
            has_grown.get(),
            seen.get(),
            total.get(),
            last_refusal.take(),
            f.state().await?
        );
    };

    let (published, received, ()) = result?;
    assert_received(&received, &published);

    let used: BTreeSet<_> = received.iter().map(|delivery| delivery.partition).collect();
    assert!(used.last() >= Some(&4), "{used:?}");
    assert_eq!(f.state().await?.partitions.len(), 7);

    member.close().await;
    operator.close().await;
    Ok(())
}

async fn no_partition_is_added_while_a_group_lags(f: &Fixture) -> Result<()> {
    assert_fails(f.queue.set_partitions(&f.topic, 5).await, &NOT_FOUND);
    f.publish(0..1, 1).await?;
    f.consume("slow", 1).await?;
    f.publish(1..2, 1).await?;

    for partitions in [0, 3, 257] {
        assert_fails(
            f.queue.set_partitions(&f.topic, partitions).await,
            &INVALID_PARAM,
        );
    }
    f.queue.set_partitions(&f.topic, 4).await?;

    let error = f
        .queue
        .set_partitions(&f.topic, 5)
        .await
        .expect_err("a group lags");
    assert!(
        error.is(&CONFLICT) && error.message().contains("group slow"),
        "{error:?}"
    );
    assert_eq!(f.state().await?.partitions.len(), 4);
    f.publish(2..3, 1).await.map(drop)
}

async fn a_group_without_members_can_be_deleted(f: &Fixture) -> Result<()> {
    let published = f.publish(0..10, 5).await?;
    let mut member = f.subscribe("g").await?;
    receive(&mut *member, 10).await?;
    member.commit().await?;
    assert_fails(f.queue.delete_group(&f.topic, "g").await, &CONFLICT);
    assert_fails(f.queue.delete_group(&f.topic, "other").await, &NOT_FOUND);
    member.close().await;
    wait_until("the group is deleted", WAIT, async || {
        f.queue.delete_group(&f.topic, "g").await.ok()
    })
    .await?;
    assert!(f.state().await?.groups.is_empty());
    assert_received(&f.consume("g", 10).await?, &published);
    Ok(())
}

async fn read_needs_no_group(f: &Fixture) -> Result<()> {
    assert_fails(f.queue.read(&f.topic, 0, 0).await, &NOT_FOUND);
    assert_eq!(f.queue.topic(&f.topic).await?, None);
    assert_eq!(f.queue.topic("a b").await?, None);
    assert!(!f.queue.topic_names().await?.contains(&f.topic));
    let published = f.publish(0..300, 1).await?;
    let names = f.queue.topic_names().await?;
    assert!(names.is_sorted() && names.contains(&f.topic), "{names:?}");
    assert!(
        names.iter().all(|name| !name.starts_with("__")),
        "{names:?}"
    );

    let stored = f.state().await?.partitions;
    let partition = stored.iter().position(|range| *range == (0..300));
    let partition = partition.expect("one partition has all messages") as u32;
    for (offset, expected) in [(-5, 0..256), (290, 290..300), (300, 0..0), (i64::MAX, 0..0)] {
        let read = f.queue.read(&f.topic, partition, offset).await?;
        assert!(
            read.iter()
                .map(|delivery| delivery.offset as usize)
                .eq(expected.clone())
        );
        assert_received(&read, &published[expected]);
    }
    assert_fails(f.queue.read(&f.topic, 4, 0).await, &NOT_FOUND);
    assert!(f.state().await?.groups.is_empty());
    Ok(())
}

async fn dead_letters_are_listed_replayed_and_discarded(f: &Fixture) -> Result<()> {
    let (queue, topic) = (&*f.queue, f.topic.as_str());
    let bury = async |numbers| {
        let mut letters = f.messages(numbers, 3);
        for letter in &mut letters {
            letter.topic = dead_letters::topic_of(topic, "g");
            letter
                .headers
                .insert(dead_letters::ERROR.to_owned(), "failed".to_owned());
        }
        queue.publish(&letters).await.map(|()| letters)
    };
    assert_eq!(dead_letters::replay(queue, topic, "g").await?, 0);
    let letters = bury(0..6).await?;
    assert_eq!(dead_letters::count(queue, topic, "g").await?, 6);
    assert_received(&dead_letters::list(queue, topic, "g").await?, &letters);
    assert_eq!(dead_letters::replay(queue, topic, "g").await?, 6);

    let later = bury(6..8).await?;
    assert_received(&dead_letters::list(queue, topic, "g").await?, &later);
    assert_eq!(dead_letters::discard(queue, topic, "g").await?, 2);
    assert_eq!(dead_letters::count(queue, topic, "g").await?, 0);
    assert_eq!(dead_letters::list(queue, topic, "g").await?, []);

    assert_eq!(f.state().await?.lag("g"), 6);
    let mut replayed = letters;
    for message in &mut replayed {
        message.topic = f.topic.clone();
        message.headers = [("catena-only-for".to_owned(), "g".to_owned())].into();
    }
    assert_received(&f.consume("g", 6).await?, &replayed);
    Ok(())
}
