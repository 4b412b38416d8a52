//! What only a queue in SQL tables does.

use std::{any::Any, time::Duration};

use anyhow::{Context, Result};
use catena_queue::{Message, QUEUE_FULL, Topic, dead_letters};
use framework::{case, wait_until};
use futures_util::future::try_join_all;
use tokio::try_join;

use crate::{
    Case,
    fixture::{Fixture, WAIT, assert_fails, assert_received, connect, receive},
};

pub(crate) const CASES: &[Case] = &[
    case!(a_full_queue_refuses_messages_until_they_are_committed),
    case!(retention_keeps_what_a_group_has_not_committed),
    case!(concurrent_publishers_lose_nothing),
    case!(a_member_goes_back_with_a_restored_queue),
    case!(with_sqlite_a_dead_member_loses_its_partitions_before_its_lease_ends),
];

pub(crate) fn open_sqlite() -> Result<(String, Box<dyn Any>)> {
    let dir = tempfile::tempdir()?;
    Ok((
        format!("sqlite:{}/queue.db", dir.path().display()),
        Box::new(dir),
    ))
}

fn stored(topic: &Topic) -> i64 {
    topic
        .partitions
        .iter()
        .map(|range| range.end - range.start)
        .sum()
}

async fn a_full_queue_refuses_messages_until_they_are_committed(f: &Fixture) -> Result<()> {
    let small = connect(&f.url, |options| {
        (options.max_bytes, options.retention) = (10_000, Some(Duration::from_secs(3600)));
    })
    .await?;
    let large = |topic: &str| [Message::new(topic, "k", vec![0; 4000])];
    for _ in 0..3 {
        assert!(!small.is_full().await?);
        small.publish(&large(&f.topic)).await?;
    }
    assert!(small.is_full().await?);
    for topic in [&f.topic, "another"] {
        assert_fails(small.publish(&large(topic)).await, &QUEUE_FULL);
    }
    small
        .publish(&large(&dead_letters::topic_of(&f.topic, "g")))
        .await?;
    assert_eq!(stored(&f.state().await?), 3);

    f.consume("g", 3).await?;
    wait_until("the queue has room", WAIT, async || {
        small.publish(&large(&f.topic)).await.ok()
    })
    .await?;
    small.close().await;
    Ok(())
}

async fn retention_keeps_what_a_group_has_not_committed(f: &Fixture) -> Result<()> {
    let unread = format!("a-{}", f.topic);
    f.queue.publish(&[Message::new(&unread, "k", "")]).await?;
    f.publish(0..10, 1).await?;
    f.consume("slow", 10).await?;
    let kept = f.publish(10..30, 1).await?;
    f.consume("fast", 30).await?;

    let cleaner = connect(&f.url, |options| options.retention = Some(Duration::ZERO)).await?;
    let topic = f
        .until("messages are deleted", |topic| stored(topic) < 30)
        .await?;
    assert_eq!(stored(&topic), 20);
    assert_received(&f.consume("slow", 20).await?, &kept);
    f.until("all messages are deleted", |topic| stored(topic) == 0)
        .await?;
    assert_eq!(f.queue.topic(&unread).await?.as_ref().map(stored), Some(1));
    cleaner.close().await;
    Ok(())
}

async fn concurrent_publishers_lose_nothing(f: &Fixture) -> Result<()> {
    let publish = async |publisher| {
        let (queue, mut messages) = (connect(&f.url, |_| ()).await?, f.messages(0..200, 5));
        for message in &mut messages {
            message.key += publisher;
        }
        for batch in messages.chunks(10) {
            queue.publish(batch).await?;
        }
        queue.close().await;
        anyhow::Ok(messages)
    };

    let publishers = try_join_all(["a", "b", "c", "d"].map(publish));
    let (published, received) = try_join!(publishers, f.consume("g", 800))?;
    assert_received(&received, &published.concat());
    assert_eq!(stored(&f.state().await?), 800);
    Ok(())
}

async fn a_member_goes_back_with_a_restored_queue(f: &Fixture) -> Result<()> {
    let database = f.queue.database().context("not SQL")?;
    let run = async |sql: &str| {
        for table in ["topics", "messages", "groups"].map(|name| format!("catena_queue_{name}")) {
            database
                .execute(&sql.replace("THIS", &table), Vec::new())
                .await?;
        }
        anyhow::Ok(())
    };

    let mut member = f.subscribe("g").await?;
    run("CREATE TABLE THIS_backup AS SELECT * FROM THIS").await?;
    f.publish(0..5, 1).await?;
    receive(&mut *member, 5).await?;
    member.commit().await?;
    run("DELETE FROM THIS").await?;
    run("INSERT INTO THIS SELECT * FROM THIS_backup").await?;

    let published = f.publish(5..8, 1).await?;
    assert_received(&receive(&mut *member, 3).await?, &published);
    Ok(())
}

async fn with_sqlite_a_dead_member_loses_its_partitions_before_its_lease_ends(
    f: &Fixture,
) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let url = format!("sqlite:{}/queue.db", dir.path().display());
    let queue = connect(&url, |options| options.lease_time = 2 * WAIT).await?;
    let published = f.messages(0..8, 8);
    queue.publish(&published).await?;
    let dead = queue.subscribe(&f.topic, "g").await?;

    // A process that dies leaves its files, without their locks.
    let files = Vec::from_iter(std::fs::read_dir(dir.path().join("queue.db-signals"))?);
    drop(dead);
    for file in files {
        std::fs::File::create(file?.path())?;
    }

    let mut successor = queue.subscribe(&f.topic, "g").await?;
    assert_received(&receive(&mut *successor, 8).await?, &published);
    Ok(())
}
