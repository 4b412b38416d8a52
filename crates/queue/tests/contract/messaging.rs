//! The relay and the consumers of a service.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use catena_data::{Transaction, values};
use catena_queue::{Handler, Message, Options, Topic, async_trait};
use framework::{case, wait_until};
use tokio::{sync::Notify, time::sleep};

use crate::{
    Case,
    fixture::{Fixture, WAIT, assert_received, connect},
    service::Service,
};

pub(crate) const CASES: &[Case] = &[
    case!(a_slow_handler_keeps_its_partitions),
    case!(a_refusing_topic_neither_stops_nor_repeats_others),
    case!(lost_offsets_repeat_nothing_that_the_barrier_has_forgotten),
];

/// Adds a row to `handled` for each message.
#[derive(Default)]
struct Recorder {
    pause: Duration,
    has_begun: Arc<Notify>,
}

#[async_trait]
impl Handler for Recorder {
    async fn handle(
        &self,
        tx: &mut Transaction,
        message: &Message,
    ) -> catena_middleware::Result<()> {
        self.has_begun.notify_one();
        sleep(self.pause).await;
        let insert = "INSERT INTO handled (id) VALUES (?)";
        tx.execute(insert, values![&message.id]).await.map(drop)
    }
}

async fn until_rows(service: &Service, table: &str, is_met: impl Fn(i64) -> bool) -> Result<i64> {
    let rows = async || service.rows(table).await.ok().filter(|rows| is_met(*rows));
    wait_until(&format!("the rows of {table}"), WAIT, rows).await
}

/// The batch takes twice the lease time.
async fn a_slow_handler_keeps_its_partitions(f: &Fixture) -> Result<()> {
    f.publish(0..10, 1).await?;
    let lease_time = Duration::from_secs(5);
    let hasty = connect(&f.url, |options| options.lease_time = lease_time).await?;
    let (service, has_begun) = (Service::new("g").await?, Arc::<Notify>::default());
    let messaging = service.start(&hasty, Options::default())?;
    let slow = Recorder {
        pause: lease_time / 5,
        has_begun: has_begun.clone(),
    };
    messaging.consume(&f.topic, slow)?;
    has_begun.notified().await;

    let mut rival = f.subscribe("g").await?;
    while f.state().await?.lag("g") > 0 {
        assert_eq!(rival.receive().await?, []);
    }
    assert_eq!(service.rows("handled").await?, 10);
    rival.close().await;
    messaging.stop().await;
    hasty.close().await;
    Ok(())
}

/// Pauses the topic, as adding partitions does.
async fn set_refusing(f: &Fixture, is_refusing: bool) -> Result<()> {
    #[cfg(feature = "kafka")]
    if f.queue.database().is_none() {
        let limit = if is_refusing { "80" } else { "1000000" };
        return crate::kafka::set_size_limit(f, limit).await;
    }
    let pause = "UPDATE catena_queue_topics SET paused_until_ms = ? WHERE name = ?";
    let until_ms = if is_refusing { i64::MAX } else { 0 };
    let database = f.queue.database().expect("the queue is SQL");
    database.execute(pause, values![until_ms, &f.topic]).await?;
    Ok(())
}

async fn a_refusing_topic_neither_stops_nor_repeats_others(f: &Fixture) -> Result<()> {
    let other = Fixture::new(f.url.clone(), format!("{}-other", f.topic)).await?;
    let mut refused = f.publish(0..1, 1).await?;
    set_refusing(f, true).await?;
    // A broker applies the limit a moment later.
    while let Ok(early) = f.publish(0..1, 1).await {
        refused.extend(early);
    }
    let service = Service::new("g").await?;
    let messaging = service.start(&f.queue, Options::default())?;
    let commit = async |messages: &[Message]| {
        let mut tx = service.database().begin().await?;
        for message in messages {
            tx.publish(message.clone())?;
        }
        tx.commit().await
    };
    // The first messages share a batch with refused ones. The others wait behind a full batch of them.
    let (accepted, waiting) = (other.messages(0..15, 2), f.messages(1..301, 50));
    commit(&[&accepted[..5], &waiting, &accepted[5..10]].concat()).await?;
    until_rows(&service, "catena_outbox", |rows| rows <= 300).await?;
    commit(&accepted[10..]).await?;
    let rows = until_rows(&service, "catena_outbox", |rows| rows <= 300).await?;
    assert_eq!(rows, 300);

    set_refusing(f, false).await?;
    until_rows(&service, "catena_outbox", |rows| rows == 0).await?;
    messaging.stop().await;
    refused.extend(waiting);
    for (topic, published) in [(&other, accepted), (f, refused)] {
        assert_eq!(topic.state().await?.lag("g"), published.len() as i64);
        assert_received(&topic.consume("g", published.len()).await?, &published);
    }
    other.queue.close().await;
    Ok(())
}

/// Kafka forgets the offsets of a service that is stopped for a week.
async fn lost_offsets_repeat_nothing_that_the_barrier_has_forgotten(f: &Fixture) -> Result<()> {
    let (service, mut options) = (Service::new("g").await?, Options::default());
    options.barrier_retention = Duration::from_secs(1);
    let is_consumed = |topic: &Topic| topic.lag("g") == 0;
    for total in [8, 16] {
        f.publish(0..8, 8).await?;
        let messaging = service.start(&f.queue, options.clone())?;
        messaging.consume(&f.topic, Recorder::default())?;
        f.until("all messages are committed", is_consumed).await?;
        assert_eq!(service.rows("handled").await?, total);
        until_rows(&service, "catena_barrier", |rows| rows == 0).await?;
        messaging.stop().await;
        let forget = async || f.queue.delete_group(&f.topic, "g").await.ok();
        wait_until("the offsets are gone", WAIT, forget).await?;
    }
    Ok(())
}
