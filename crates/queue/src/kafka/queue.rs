//! [`KafkaQueue`]: passes the calls to [`Publisher`] and to [`Cluster`].

use std::{mem::take, sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_data::{Message, check_name};
use catena_middleware::Result;

use super::{
    address::Address,
    cluster::Cluster,
    context::lock,
    durability, growth,
    publisher::Publisher,
    subscription::KafkaSubscription,
    threads::{self, DropOnThread, blocking},
};
use crate::{Delivery, Options, Published, Queue, Subscription, Topic, Weakness};

/// How long [`Queue::topic`] relies on the list of groups.
const GROUPS_CACHE_TIME: Duration = Duration::from_secs(30);

struct KafkaQueue {
    publisher: DropOnThread<Publisher>,
}

/// Does not wait for the brokers. Fails if a certificate cannot be read.
pub(crate) async fn connect(url: &str, options: &Options) -> Result<Arc<dyn Queue>, String> {
    if !(1..=3600).contains(&options.lease_time.as_secs()) {
        return Err("with Kafka, the lease time must be from 1 second to 1 hour".to_owned());
    }
    let cluster = Cluster::new(Address::parse(url)?, options.clone());
    let queue = KafkaQueue {
        publisher: DropOnThread::new(Publisher::new(cluster)),
    };
    let created = queue.call("", |cluster, _| cluster.producer().map(drop));
    created.await.map_err(|error| error.message().to_owned())?;
    Ok(Arc::new(queue))
}

impl KafkaQueue {
    async fn call<T: Send + 'static>(
        &self,
        topic: &str,
        call: impl FnOnce(&Arc<Cluster>, &str) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (cluster, topic) = (self.publisher.cluster.clone(), topic.to_owned());
        blocking(move || call(&cluster, &topic)).await
    }
}

#[async_trait]
impl Queue for KafkaQueue {
    async fn publish(&self, messages: &[Message]) -> Result<()> {
        self.publish_each(messages).await.result
    }

    async fn publish_each(&self, messages: &[Message]) -> Published {
        match messages.iter().try_for_each(Message::check) {
            Ok(()) => self.publisher.publish(messages).await,
            Err(error) => Published::of(messages, Err(error)),
        }
    }

    async fn subscribe(&self, topic: &str, group: &str) -> Result<Box<dyn Subscription>> {
        self.subscribe_patiently(topic, group, Duration::ZERO).await
    }

    async fn subscribe_patiently(
        &self,
        topic: &str,
        group: &str,
        patience: Duration,
    ) -> Result<Box<dyn Subscription>> {
        check_name("topic", topic)?;
        check_name("group", group)?;
        self.publisher.route(topic).await?;
        let (group, runtime) = (group.to_owned(), tokio::runtime::Handle::current());
        let joined = self.call(topic, move |cluster, topic| {
            // A `StreamConsumer` spawns a task.
            let _entered = runtime.enter();
            KafkaSubscription::join(cluster, topic, &group, patience)
        });
        Ok(Box::new(joined.await?))
    }

    async fn read(&self, topic: &str, partition: u32, offset: i64) -> Result<Vec<Delivery>> {
        self.call(topic, move |cluster, topic| {
            cluster.read(topic, partition, offset)
        })
        .await
    }

    async fn topic_names(&self) -> Result<Vec<String>> {
        self.call("", |cluster, _| cluster.topic_names()).await
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        self.call(name, |cluster, name| cluster.topic(name, GROUPS_CACHE_TIME))
            .await
    }

    async fn set_partitions(&self, topic: &str, partitions: u32) -> Result<()> {
        self.call(topic, move |cluster, topic| {
            growth::set_partitions(cluster, topic, partitions)
        })
        .await
    }

    async fn delete_group(&self, topic: &str, group: &str) -> Result<()> {
        let group = group.to_owned();
        self.call(topic, move |cluster, topic| {
            cluster.delete_group(topic, &group)
        })
        .await
    }

    async fn groups(&self) -> Result<Vec<(String, String)>> {
        self.call("", |cluster, _| cluster.groups()).await
    }

    async fn weak_topics(&self) -> Result<Vec<(String, Weakness)>> {
        self.call("", |cluster, _| durability::weak_topics(cluster))
            .await
    }

    async fn cluster_id(&self) -> Result<String> {
        self.call("", |cluster, _| cluster.id()).await
    }

    async fn is_full(&self) -> Result<bool> {
        Ok(false)
    }

    async fn close(&self) {
        let (routes, cluster) = (self.publisher.take_routes(), self.publisher.cluster.clone());
        let clients = blocking(move || Ok(take(&mut *lock(&cluster.clients)))).await;
        threads::close((routes, clients)).await;
    }
}
