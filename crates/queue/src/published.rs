//! [`Published`]: the result of publishing, for each message.

use std::collections::BTreeMap;

use catena_middleware::Result;

use crate::{Message, Queue};

/// The result of [`Queue::publish_each`].
#[derive(Debug)]
pub struct Published {
    /// For each message, whether the queue has confirmed it.
    pub is_confirmed: Vec<bool>,
    /// The first error, if a message is not confirmed.
    pub result: Result<()>,
}

impl Published {
    /// The same result for all messages.
    pub(crate) fn of(messages: &[Message], result: Result<()>) -> Self {
        Self {
            is_confirmed: vec![result.is_ok(); messages.len()],
            result,
        }
    }

    /// Publishes each topic on its own, in a queue that has refused the whole batch.
    pub(crate) async fn by_topic(queue: &dyn Queue, messages: &[Message]) -> Self {
        let mut published = Self::of(messages, Ok(()));
        for indexes in indexes_by_topic(messages) {
            let own = Vec::from_iter(indexes.iter().map(|&index| messages[index].clone()));
            if let Err(error) = queue.publish(&own).await {
                for index in indexes {
                    published.is_confirmed[index] = false;
                }
                published.result = published.result.and(Err(error));
            }
        }
        published
    }
}

/// For each topic, the indexes of its messages.
pub(crate) fn indexes_by_topic(messages: &[Message]) -> Vec<Vec<usize>> {
    let mut by_topic = BTreeMap::<&str, Vec<usize>>::new();
    for (index, message) in messages.iter().enumerate() {
        by_topic.entry(&message.topic).or_default().push(index);
    }
    by_topic.into_values().collect()
}
