//! Dead letters: messages that a group has failed to handle in all its attempts.
//!
//! They are in the topic `TOPIC.GROUP.dead`, with the last error in a header, until they are replayed
//! or discarded.

use std::time::Duration;

use catena_middleware::{Error, Result};
use tokio::time::Instant;

use crate::{Delivery, Message, QUEUE_UNAVAILABLE, Queue, Subscription};

/// The header with the error of the last attempt.
pub const ERROR: &str = "catena-error";

/// The header that names the group for which a message is replayed. Other groups of the topic skip the message.
pub(crate) const ONLY_FOR: &str = "catena-only-for";

/// The group whose offsets say which dead letters were replayed or discarded.
pub const REPLAY_GROUP: &str = "catena-replay";

/// The most characters of an error in a header.
const ERROR_CHARS_MAX: usize = 1000;

/// How long a replay waits for its next dead letter.
const REPLAY_WAIT: Duration = Duration::from_secs(30);

/// The topic with the dead letters of a topic and a group.
pub fn topic_of(topic: &str, group: &str) -> String {
    format!("{topic}.{group}.dead")
}

/// Whether this is the name of a dead-letter topic.
pub fn is_dead_letter_topic(topic: &str) -> bool {
    topic.ends_with(".dead")
}

pub(crate) fn of(mut message: Message, group: &str, error: &Error) -> Message {
    message.topic = topic_of(&message.topic, group);
    let error = format!("{error:?}").chars().take(ERROR_CHARS_MAX).collect();
    message.headers.insert(ERROR.to_owned(), error);
    message
}

/// The number of dead letters that were neither replayed nor discarded.
pub async fn count(queue: &dyn Queue, topic: &str, group: &str) -> Result<i64> {
    let dead = queue.topic(&topic_of(topic, group)).await?;
    Ok(dead.map_or(0, |dead| dead.lag(REPLAY_GROUP)))
}

/// Up to 256 of these dead letters.
pub async fn list(queue: &dyn Queue, topic: &str, group: &str) -> Result<Vec<Delivery>> {
    let name = topic_of(topic, group);
    let dead = queue.topic(&name).await?.unwrap_or_default();
    let mut letters = Vec::new();
    for (partition, rest) in (0..).zip(dead.uncommitted(REPLAY_GROUP)) {
        if !rest.is_empty() && letters.len() < crate::queue::BATCH_MAX {
            letters.extend(queue.read(&name, partition, rest.start).await?);
        }
    }
    letters.truncate(crate::queue::BATCH_MAX);
    Ok(letters)
}

/// Publishes the dead letters to their topic again, for their group only. Returns their number.
pub async fn replay(queue: &dyn Queue, topic: &str, group: &str) -> Result<i64> {
    take(queue, topic, group, true).await
}

/// Discards the dead letters. Returns their number.
pub async fn discard(queue: &dyn Queue, topic: &str, group: &str) -> Result<i64> {
    take(queue, topic, group, false).await
}

async fn take(queue: &dyn Queue, topic: &str, group: &str, is_replay: bool) -> Result<i64> {
    // Letters that die again during the replay must not keep it running.
    let wanted = count(queue, topic, group).await?;
    if wanted == 0 {
        return Ok(0);
    }

    let mut subscription = queue
        .subscribe(&topic_of(topic, group), REPLAY_GROUP)
        .await?;
    let taken = take_from(
        &mut *subscription,
        wanted,
        is_replay.then_some(queue),
        topic,
        group,
    )
    .await;

    subscription.close().await;
    taken
}

async fn take_from(
    subscription: &mut dyn Subscription,
    wanted: i64,
    replay_to: Option<&dyn Queue>,
    topic: &str,
    group: &str,
) -> Result<i64> {
    let (mut taken, mut progress) = (0, Instant::now());
    while taken < wanted {
        let mut messages = Vec::new();
        for Delivery { mut message, .. } in subscription.receive().await? {
            topic.clone_into(&mut message.topic);
            message.headers.remove(ERROR);
            message
                .headers
                .insert(ONLY_FOR.to_owned(), group.to_owned());
            messages.push(message);
        }

        if !messages.is_empty() {
            if let Some(queue) = replay_to {
                queue.publish(&messages).await?;
            }
            subscription.commit().await?;
            (taken, progress) = (taken + messages.len() as i64, Instant::now());
        } else if progress.elapsed() > REPLAY_WAIT {
            let text = format!(
                "only {taken} of {wanted} dead letters arrived; perhaps another replay is running"
            );
            return Err(Error::of(&QUEUE_UNAVAILABLE).with_message(text));
        }
    }
    Ok(taken)
}
