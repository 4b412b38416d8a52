//! [`KafkaQueue`]: publishes, and passes the other calls to [`Cluster`].

use std::{
    collections::HashMap,
    mem::take,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use catena_data::{Message, check_name};
use catena_middleware::{Error, Result};
use rdkafka::{
    error::{KafkaError, RDKafkaErrorCode},
    producer::FutureProducer,
};

use super::{
    address::Address,
    cluster::{Cluster, TIMEOUT},
    context::{Context, lock},
    growth, record,
    subscription::KafkaSubscription,
    threads::{self, DropOnThread, blocking},
};
use crate::{Delivery, Options, QUEUE_UNAVAILABLE, Queue, Subscription, Topic};

/// How long a publisher relies on the number of a topic's partitions. [`growth`] waits for this time,
/// so no release may increase it.
pub(super) const PARTITIONS_CACHE_TIME: Duration = Duration::from_secs(2);

/// How long [`Queue::topic`] relies on the list of groups.
const GROUPS_CACHE_TIME: Duration = Duration::from_secs(30);

/// The most messages of one call that are under way, so that they fit into the producer's buffer.
const IN_FLIGHT_MAX: usize = 1000;

struct KafkaQueue {
    cluster: DropOnThread<Arc<Cluster>>,
    routes: DropOnThread<Mutex<HashMap<String, Route>>>,
}

/// What a publisher needs for a topic.
#[derive(Clone)]
struct Route {
    asked: Instant,
    partitions: usize,
    /// A producer that knows all these partitions.
    producer: FutureProducer<Context>,
}

/// Does not wait for the brokers. Fails if a certificate cannot be read.
pub(crate) async fn connect(url: &str, options: &Options) -> Result<Arc<dyn Queue>, String> {
    if !(1..=3600).contains(&options.lease_time.as_secs()) {
        return Err("with Kafka, the lease time must be from 1 second to 1 hour".to_owned());
    }
    let cluster = Cluster::new(Address::parse(url)?, options.clone());
    let queue = KafkaQueue {
        cluster: DropOnThread::new(Arc::new(cluster)),
        routes: DropOnThread::new(Mutex::default()),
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
        let (cluster, topic) = (Arc::clone(&self.cluster), topic.to_owned());
        blocking(move || call(&cluster, &topic)).await
    }

    async fn route(&self, topic: &str) -> Result<Route> {
        let end = Instant::now() + 2 * TIMEOUT;
        loop {
            let known = lock(&self.routes).get(topic).cloned();
            if let Some(route) = known.filter(|known| known.asked.elapsed() < PARTITIONS_CACHE_TIME)
            {
                return Ok(route);
            }
            if Instant::now() >= end {
                return self.cluster.check(Err("the brokers answer too slowly"));
            }
            let route = self.call(topic, |cluster, topic| {
                let (asked, producer) = (Instant::now(), cluster.producer()?);
                Ok(Route {
                    asked,
                    partitions: cluster.ensure_topic(&producer, topic)?,
                    producer,
                })
            });
            let route = route.await?;
            lock(&self.routes).insert(topic.to_owned(), route);
        }
    }

    /// Sends messages with different keys.
    async fn send(&self, messages: &[&Message]) -> Result<()> {
        let mut deliveries = Vec::new();
        for message in messages {
            let route = self.route(&message.topic).await?;
            let sent = (route.producer).send_result(record::encode(message, route.partitions));
            deliveries.push(sent.map_err(|(error, _)| self.refusal(message, &error))?);
        }
        let mut result = Ok(());
        for (message, delivery) in messages.iter().zip(deliveries) {
            let delivered = self.cluster.check(delivery.await)?;
            result = result.and(match delivered {
                Ok(_) => Ok(()),
                Err((error, _)) => Err(self.refusal(message, &error)),
            });
        }
        result
    }

    fn refusal(&self, Message { topic, .. }: &Message, error: &KafkaError) -> Error {
        match error.rdkafka_error_code() {
            Some(RDKafkaErrorCode::MessageSizeTooLarge) => {
                Error::of(&QUEUE_UNAVAILABLE).with_message(format!(
                    "the topic {topic} is getting more partitions, or its max.message.bytes is too low; if `catena ctl queue partitions` was interrupted, run it again"
                ))
            }
            _ => (self.cluster.context).unavailable(format!("topic {topic}: {error}")),
        }
    }
}

#[async_trait]
impl Queue for KafkaQueue {
    /// A message is sent only after the previous message with its key is acknowledged. Otherwise, even an
    /// idempotent producer could append the later message although the earlier message has failed.
    async fn publish(&self, messages: &[Message]) -> Result<()> {
        let (mut rounds, mut counts) = (Vec::<Vec<&Message>>::new(), HashMap::new());
        for message in messages {
            message.check()?;
            let earlier = counts.entry((&message.topic, &message.key)).or_insert(0);
            match rounds.get_mut(*earlier) {
                Some(round) => round.push(message),
                None => rounds.push(vec![message]),
            }
            *earlier += 1;
        }
        for round in rounds {
            for messages in round.chunks(IN_FLIGHT_MAX) {
                self.send(messages).await?;
            }
        }
        Ok(())
    }

    async fn subscribe(&self, topic: &str, group: &str) -> Result<Box<dyn Subscription>> {
        check_name("topic", topic)?;
        check_name("group", group)?;
        self.route(topic).await?;
        let (group, runtime) = (group.to_owned(), tokio::runtime::Handle::current());
        let joined = self.call(topic, move |cluster, topic| {
            // A `StreamConsumer` spawns a task.
            let _entered = runtime.enter();
            KafkaSubscription::join(cluster, topic, &group)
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

    async fn is_full(&self) -> Result<bool> {
        Ok(false)
    }

    async fn close(&self) {
        let (routes, cluster) = (take(&mut *lock(&self.routes)), Arc::clone(&self.cluster));
        let clients = blocking(move || Ok(take(&mut *lock(&cluster.clients)))).await;
        threads::close((routes, clients)).await;
    }
}
