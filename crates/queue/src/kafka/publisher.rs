//! [`Publisher`]: sends messages, so that one refused message delays only its own key.

use std::{
    collections::{HashMap, HashSet},
    mem::take,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use catena_data::Message;
use catena_middleware::{Error, Result};
use catena_util::task::join_all;
use rdkafka::{
    error::{KafkaError, RDKafkaErrorCode as Code},
    producer::FutureProducer,
};

use super::{
    cluster::{Cluster, TIMEOUT},
    context::{Context, lock},
    record,
    threads::blocking,
};
use crate::{Published, QUEUE_UNAVAILABLE, published::indexes_by_topic};

/// How long a publisher relies on the number of a topic's partitions. Adding partitions waits for this
/// time, so no release may increase it.
pub(super) const PARTITIONS_CACHE_TIME: Duration = Duration::from_secs(2);

/// The most messages of a topic and a call that are under way, so that they fit into the producer's buffer.
const IN_FLIGHT_MAX: usize = 1000;

pub(super) struct Publisher {
    pub(super) cluster: Arc<Cluster>,
    routes: Mutex<HashMap<String, Route>>,
}

/// What a publisher needs for a topic.
#[derive(Clone)]
pub(super) struct Route {
    asked: Instant,
    partitions: usize,
    /// A producer that knows all these partitions.
    producer: FutureProducer<Context>,
}

/// A message, and its index in the call.
type Numbered<'a> = (usize, &'a Message);

impl Publisher {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self {
            cluster: Arc::new(cluster),
            routes: Mutex::default(),
        }
    }

    /// Gives up the routes, which keep their producers alive.
    pub(super) fn take_routes(&self) -> HashMap<String, Route> {
        take(&mut *lock(&self.routes))
    }

    /// Creates the topic if it is missing.
    pub(super) async fn route(&self, topic: &str) -> Result<Route> {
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

            let (cluster, name) = (self.cluster.clone(), topic.to_owned());
            let route = blocking(move || {
                let (asked, producer) = (Instant::now(), cluster.producer()?);
                Ok(Route {
                    asked,
                    partitions: cluster.ensure_topic(&producer, &name)?,
                    producer,
                })
            });

            let route = route.await?;
            lock(&self.routes).insert(topic.to_owned(), route);
        }
    }

    /// Publishes all topics at the same time.
    pub(super) async fn publish(&self, messages: &[Message]) -> Published {
        let mut topics = Vec::new();
        for indexes in indexes_by_topic(messages) {
            let own = Vec::from_iter(indexes.into_iter().map(|index| (index, &messages[index])));
            topics.push(async move {
                let mut confirmed = Vec::new();
                let result = self.publish_topic(own, &mut confirmed).await;
                (confirmed, result)
            });
        }

        let (mut is_confirmed, mut result) = (vec![false; messages.len()], Ok(()));
        for (confirmed, own_result) in join_all(topics).await {
            for index in confirmed {
                is_confirmed[index] = true;
            }
            result = result.and(own_result);
        }

        Published {
            is_confirmed,
            result,
        }
    }

    /// A message is sent only after the previous message with its key is confirmed. Otherwise, the
    /// broker could append the later message although the earlier message has failed.
    async fn publish_topic(
        &self,
        messages: Vec<Numbered<'_>>,
        confirmed: &mut Vec<usize>,
    ) -> Result<()> {
        let (mut result, mut refused_keys) = (Ok(()), HashSet::new());
        for mut round in rounds(messages) {
            round.retain(|(_, message)| !refused_keys.contains(&message.key));
            for (_, message) in self.send_in_parts(round, confirmed).await? {
                refused_keys.insert(&message.key);
                result = result.and_then(|()| Err(too_large(message)));
            }
        }
        result
    }

    /// Sends messages with different keys, and returns those that are too large on their own.
    ///
    /// Kafka applies a topic's size limit to a whole batch, and librdkafka does not split a refused one.
    /// So each refusal halves the number of messages under way. This needs no right to read the limit.
    async fn send_in_parts<'a>(
        &self,
        mut rest: Vec<Numbered<'a>>,
        confirmed: &mut Vec<usize>,
    ) -> Result<Vec<Numbered<'a>>> {
        // The smallest go first, from the end. If one is too large, all others are too.
        rest.sort_by_key(|(_, message)| std::cmp::Reverse(size(message)));
        let mut count = IN_FLIGHT_MAX;
        while !rest.is_empty() && count > 0 {
            let part = rest.split_off(rest.len().saturating_sub(count));
            let refused = self.send(&part, confirmed).await?;
            if !refused.is_empty() {
                count = part.len() / 2;
                rest.extend(refused);
            }
        }
        Ok(rest)
    }

    /// Sends messages at once, and returns those whose batch is too large.
    async fn send<'a>(
        &self,
        part: &[Numbered<'a>],
        confirmed: &mut Vec<usize>,
    ) -> Result<Vec<Numbered<'a>>> {
        let (mut deliveries, mut refused, mut result) = (Vec::new(), Vec::new(), Ok(()));
        for (_, message) in part {
            match self.route(&message.topic).await {
                Ok(route) => {
                    let record = record::encode(message, route.partitions);
                    let sent = route.producer.send_result(record);
                    deliveries.push(sent.map_err(|(error, _)| error));
                }
                Err(error) => {
                    result = Err(error);
                    break;
                }
            }
        }

        for (&(index, message), delivery) in part.iter().zip(deliveries) {
            let error = match delivery {
                Ok(delivery) => match delivery.await {
                    Ok(Ok(_)) => {
                        confirmed.push(index);
                        continue;
                    }
                    Ok(Err((error, _))) => error,
                    Err(_) => KafkaError::Canceled,
                },
                Err(error) => error,
            };

            match error.rdkafka_error_code() {
                Some(Code::MessageSizeTooLarge | Code::MessageBatchTooLarge) => {
                    refused.push((index, message));
                }
                code => {
                    let text = format!("topic {}: {error}", message.topic);
                    result = result.and(Err(self.cluster.refusal(&message.topic, code, text)));
                }
            }
        }
        result.map(|()| refused)
    }
}

/// The first message of each key, then the second of each key, and so on.
fn rounds(messages: Vec<Numbered<'_>>) -> Vec<Vec<Numbered<'_>>> {
    let (mut rounds, mut counts) = (Vec::<Vec<_>>::new(), HashMap::<_, usize>::new());
    for (index, message) in messages {
        let earlier = counts.entry(&message.key).or_insert(0);
        match rounds.get_mut(*earlier) {
            Some(round) => round.push((index, message)),
            None => rounds.push(vec![(index, message)]),
        }
        *earlier += 1;
    }
    rounds
}

fn size(message: &Message) -> usize {
    let headers = message.headers.iter();
    let headers: usize = headers.map(|(name, text)| name.len() + text.len()).sum();
    message.id.len() + message.key.len() + message.payload.len() + headers
}

fn too_large(message: &Message) -> Error {
    Error::of(&QUEUE_UNAVAILABLE).with_message(format!(
        "the topic {} refuses a message of {} bytes: it is getting more partitions, or its max.message.bytes is too low; if `catena ctl queue partitions` was interrupted, run it again",
        message.topic,
        size(message)
    ))
}
