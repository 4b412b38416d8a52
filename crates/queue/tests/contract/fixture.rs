//! [`Fixture`]: a queue and a topic for one case.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use anyhow::{Result, anyhow, ensure};
use catena_data::Admission;
use catena_middleware::Reason;
use catena_queue::{
    Delivery, Message, Options, Queue, Subscription, Topic,
    namespace::{self, Claimant},
};
use framework::wait_until;
use tokio::time::Instant;

pub(crate) const WAIT: Duration = Duration::from_secs(120);

pub(crate) const PARTITIONS: u32 = 4;

pub(crate) struct Fixture {
    pub(crate) url: String,
    pub(crate) queue: Arc<dyn Queue>,
    /// No other case uses a topic whose name begins with this.
    pub(crate) topic: String,
}

impl Fixture {
    pub(crate) async fn new(url: String, topic: String) -> Result<Self> {
        let queue = connect(&url, |_| ()).await?;
        Ok(Self { url, queue, topic })
    }

    /// The queue and the topic, as a service sees them.
    pub(crate) fn seen_by(&self, claimant: Claimant) -> Self {
        Self {
            url: self.url.clone(),
            queue: namespace::for_service(self.queue.clone(), claimant, Admission::always()),
            topic: self.topic.clone(),
        }
    }

    /// Messages whose payload is their number, spread over some keys.
    pub(crate) fn messages(&self, numbers: Range<u32>, keys: u32) -> Vec<Message> {
        let message = |n| Message::new(&self.topic, format!("key-{}", n % keys), format!("{n}"));
        numbers.map(message).collect()
    }

    pub(crate) async fn publish(&self, numbers: Range<u32>, keys: u32) -> Result<Vec<Message>> {
        let messages = self.messages(numbers, keys);
        self.queue.publish(&messages).await?;
        Ok(messages)
    }

    pub(crate) async fn subscribe(&self, group: &str) -> Result<Box<dyn Subscription>> {
        Ok(self.queue.subscribe(&self.topic, group).await?)
    }

    /// Waits until the topic meets a condition.
    pub(crate) async fn until(&self, what: &str, is_met: impl Fn(&Topic) -> bool) -> Result<Topic> {
        wait_until(what, WAIT, async || {
            self.queue.topic(&self.topic).await.ok()?.filter(&is_met)
        })
        .await
    }

    pub(crate) async fn state(&self) -> Result<Topic> {
        self.until("the topic exists", |_| true).await
    }

    /// Receives and commits messages as a group's only member.
    pub(crate) async fn consume(&self, group: &str, count: usize) -> Result<Vec<Delivery>> {
        let mut member = self.subscribe(group).await?;
        let received = receive(&mut *member, count).await?;
        member.commit().await?;
        member.close().await;
        Ok(received)
    }
}

/// A client whose leases outlast a busy machine, and which deletes nothing.
pub(crate) async fn connect(url: &str, change: impl Fn(&mut Options)) -> Result<Arc<dyn Queue>> {
    let mut options = Options::default();
    (options.partitions, options.retention) = (PARTITIONS, None);
    options.lease_time = Duration::from_secs(60);
    change(&mut options);
    let connected = catena_queue::connect(url, &options).await;
    connected.map_err(|error| anyhow!(error))
}

/// Receives at least `count` messages.
pub(crate) async fn receive(member: &mut dyn Subscription, count: usize) -> Result<Vec<Delivery>> {
    let (end, mut received) = (Instant::now() + WAIT, Vec::new());
    while received.len() < count {
        ensure!(
            Instant::now() < end,
            "received {} of {count}",
            received.len()
        );
        received.extend(member.receive().await?);
    }
    Ok(received)
}

pub(crate) fn messages_of(deliveries: &[Delivery]) -> impl Iterator<Item = &Message> {
    deliveries.iter().map(|delivery| &delivery.message)
}

fn by_key<'a>(messages: impl Iterator<Item = &'a Message>) -> BTreeMap<&'a str, Vec<&'a Message>> {
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for message in messages {
        by_key.entry(&*message.key).or_default().push(message);
    }
    by_key
}

/// Asserts that exactly these messages were received, in the order of each key.
#[track_caller]
pub(crate) fn assert_received(received: &[Delivery], published: &[Message]) {
    assert_eq!(by_key(messages_of(received)), by_key(published.iter()));
}

#[track_caller]
pub(crate) fn assert_fails<T>(result: catena_middleware::Result<T>, reason: &Reason) {
    let error = result.map(drop).expect_err("the call must fail");
    assert!(error.is(reason), "{error:?}");
}
