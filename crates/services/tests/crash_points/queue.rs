//! [`FaultyQueue`]: the real queue, with [`Faults`].

use std::sync::Arc;

use catena_data::Database;
use catena_middleware::{Error, Result};
use catena_queue::{Delivery, Message, QUEUE_UNAVAILABLE, Queue, Subscription, Topic, async_trait};

use crate::faults::{Faults, Moment};

pub(crate) struct FaultyQueue {
    pub(crate) queue: Arc<dyn Queue>,
    pub(crate) faults: Arc<Faults>,
}

fn check_up(faults: &Faults) -> Result<()> {
    match faults.state().is_queue_down {
        true => Err(Error::of(&QUEUE_UNAVAILABLE)),
        false => Ok(()),
    }
}

impl FaultyQueue {
    fn reach(&self) -> Result<&dyn Queue> {
        check_up(&self.faults).map(|()| &*self.queue)
    }
}

#[async_trait]
impl Queue for FaultyQueue {
    async fn publish(&self, messages: &[Message]) -> Result<()> {
        let is_late = self.faults.pass(Moment::BeforePublish, messages).await;
        let queue = self.reach();
        let queue = queue.inspect_err(|_| self.faults.state().refused_publishes += 1)?;
        let messages = self.faults.state().lose(messages);
        while let Err(error) = queue.publish(&messages).await {
            // A late batch must arrive even on a busy machine. Its rows may be deleted already.
            if !is_late {
                return Err(error);
            }
        }
        self.faults.pass(Moment::AfterPublish, &messages).await;
        Ok(())
    }

    async fn subscribe(&self, topic: &str, group: &str) -> Result<Box<dyn Subscription>> {
        Ok(Box::new(FaultySubscription {
            subscription: self.reach()?.subscribe(topic, group).await?,
            faults: self.faults.clone(),
            topic: topic.to_owned(),
            unacknowledged: Vec::new(),
        }))
    }

    async fn read(&self, topic: &str, partition: u32, offset: i64) -> Result<Vec<Delivery>> {
        self.reach()?.read(topic, partition, offset).await
    }

    async fn topic_names(&self) -> Result<Vec<String>> {
        self.reach()?.topic_names().await
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        self.reach()?.topic(name).await
    }

    async fn set_partitions(&self, topic: &str, partitions: u32) -> Result<()> {
        self.reach()?.set_partitions(topic, partitions).await
    }

    async fn delete_group(&self, topic: &str, group: &str) -> Result<()> {
        self.reach()?.delete_group(topic, group).await
    }

    async fn is_full(&self) -> Result<bool> {
        self.reach()?.is_full().await
    }

    async fn close(&self) {
        self.queue.close().await;
    }

    fn database(&self) -> Option<&Database> {
        self.queue.database()
    }
}

struct FaultySubscription {
    subscription: Box<dyn Subscription>,
    faults: Arc<Faults>,
    topic: String,
    unacknowledged: Vec<Message>,
}

#[async_trait]
impl Subscription for FaultySubscription {
    async fn receive(&mut self) -> Result<Vec<Delivery>> {
        let batch = self.subscription.receive().await?;
        check_up(&self.faults)?;
        let messages: Vec<_> = batch.iter().map(|next| next.message.clone()).collect();
        for message in &messages {
            let mut state = self.faults.state();
            *state.received.entry(message.id.clone()).or_default() += 1;
        }
        // A batch in the trap has no copies yet, so only the queue can deliver it again.
        self.faults.pass(Moment::AfterReceive, &messages).await;
        self.unacknowledged.extend(messages);
        Ok(self.faults.state().with_copies(&self.topic, batch))
    }

    async fn commit(&mut self) -> Result<()> {
        let messages = std::mem::take(&mut self.unacknowledged);
        self.faults.pass(Moment::BeforeAcknowledge, &messages).await;
        check_up(&self.faults)?;
        self.subscription.commit().await
    }

    async fn close(self: Box<Self>) {
        if check_up(&self.faults).is_ok() {
            self.subscription.close().await;
        }
    }
}
