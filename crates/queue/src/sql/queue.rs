//! [`SqlQueue`]: publishes, and administers topics.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use catena_data::{
    Database, Lease, Message, Tables, Transaction, check_name, millis, now_ms, values,
};
use catena_middleware::{Error, Result, reasons};
use tokio::time::sleep;

use super::{
    group::Group,
    retention,
    subscription::{CHECK_INTERVAL_MAX, SqlSubscription},
    topics::{self, TOTAL_BYTES, TopicRow},
};
use crate::{
    Delivery, Options, Published, QUEUE_FULL, QUEUE_UNAVAILABLE, Queue, Subscription, Topic,
    dead_letters,
    messaging::Tasks,
    namespace::CLAIMS_TOPIC,
    queue::{BATCH_MAX, not_found, partition_of},
};

/// How long publishing is paused at most, for new partitions.
const PAUSE_MAX: Duration = Duration::from_secs(30);

const TABLES: Tables = Tables::new(
    "catena-queue",
    &[
        "CREATE TABLE catena_queue_topics (id {serial}, name {key} NOT NULL UNIQUE, offsets {text} NOT NULL,
            bytes BIGINT NOT NULL, paused_until_ms BIGINT NOT NULL)",
        "CREATE TABLE catena_queue_messages (place {id}, created_ms BIGINT NOT NULL, bytes BIGINT NOT NULL, message {bytes} NOT NULL)",
        "CREATE TABLE catena_queue_groups (topic {key} NOT NULL, name {key} NOT NULL, state {text} NOT NULL, PRIMARY KEY (topic, name))",
    ],
);

pub(crate) struct SqlQueue {
    database: Database,
    options: Options,
    tasks: Tasks,
}

impl SqlQueue {
    pub(crate) async fn connect(url: &str, options: &Options) -> Result<Self, String> {
        let mut database = Database::connect(url, &TABLES)
            .await
            .map_err(|error| error.cause())?;
        if database.has_single_writer() {
            // The relay and the consumers share one connection. On a slow disk, a consumer that gave
            // up waiting would leave its group and join it again, which takes even more writes.
            database = database.patient();
        }

        let tasks = Tasks::default();
        if let Some(retention) = options.retention {
            let (lease, compete) =
                Lease::new(database.clone(), options.lease_time, tasks.stopping());
            tasks.spawn(compete);
            tasks.spawn_until_stopped(retention::run(
                database.clone(),
                lease,
                retention,
                options.max_bytes,
            ));
        }

        let options = options.clone();
        Ok(Self {
            database,
            options,
            tasks,
        })
    }

    async fn existing_topic(&self, name: &str) -> Result<Topic> {
        self.topic(name)
            .await?
            .ok_or_else(|| not_found("topic", name))
    }

    async fn pause(&self, name: &str, until_ms: i64) -> Result<()> {
        let update = "UPDATE catena_queue_topics SET paused_until_ms = ? WHERE name = ?";
        self.database
            .execute(update, values![until_ms, name])
            .await
            .map(drop)
    }

    /// Fails if the lease of a member runs.
    async fn lock_empty_group(&self, topic: &str, name: &str) -> Result<(Transaction, Group)> {
        let now = self.database.now().await?;
        let mut tx = self.database.begin().await?;
        let group = Group::lock(&mut tx, topic, name).await?;
        match group.members.values().any(|end| *end > now) {
            true => Err(has_members(name)),
            false => Ok((tx, group)),
        }
    }

    /// Adds partitions as soon as all groups have committed all messages.
    async fn grow_when_drained(&self, name: &str, partitions: u32, until_ms: i64) -> Result<()> {
        loop {
            let seen = self.existing_topic(name).await?;
            let problem = seen.undrained();
            if problem.is_none() {
                let mut tx = self.database.begin().await?;
                let mut topic = TopicRow::lock(&mut tx, name, partitions).await?;
                // The pause may have ended meanwhile.
                if topic.partitions == seen.partitions {
                    seen.check_growth(partitions)?;
                    topic.partitions.resize(partitions as usize, 0..0);
                    topic.save(&mut tx).await?;
                    return tx.commit().await;
                }
            }

            if self.database.now().await? >= until_ms {
                let problem = problem.unwrap_or_else(|| "new messages arrive".to_owned());
                return Err(Error::of(&reasons::CONFLICT)
                    .with_message(format!("no partition was added: {problem}")));
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

fn has_members(group: &str) -> Error {
    Error::of(&reasons::CONFLICT)
        .with_message(format!("the group {group} has members: stop them first"))
}

#[async_trait]
impl Queue for SqlQueue {
    async fn publish(&self, messages: &[Message]) -> Result<()> {
        // Sorted, so that all publishers lock the topics in the same order.
        let mut by_topic: BTreeMap<&str, Vec<(&str, Vec<u8>)>> = BTreeMap::new();
        for message in messages {
            message.check()?;
            by_topic
                .entry(&message.topic)
                .or_default()
                .push((&message.key, message.encode()));
        }

        let mut tx = self.database.begin().await?;
        // A batch of only dead letters is exempt from the size limit, because the queue has already accepted the original messages.
        // So are claims, because consumers wait for them.
        if !by_topic
            .keys()
            .all(|topic| dead_letters::is_dead_letter_topic(topic) || *topic == CLAIMS_TOPIC)
            && topics::total_bytes(&tx.query(TOTAL_BYTES, values![]).await?)?
                >= self.options.max_bytes
        {
            return Err(Error::of(&QUEUE_FULL).with_retry_after(Duration::from_secs(1)));
        }

        let (mut rows, now) = (Vec::new(), now_ms());
        for (name, messages) in by_topic {
            let mut topic = TopicRow::lock(&mut tx, name, self.options.partitions_of(name)).await?;
            if topic.paused_until_ms > 0 && topic.paused_until_ms > self.database.now().await? {
                let text = format!("the topic {name} is getting more partitions");
                return Err(Error::of(&QUEUE_UNAVAILABLE).with_message(text));
            }

            topic.paused_until_ms = 0;
            for (key, encoded) in messages {
                let (partition, bytes) = (
                    partition_of(key, topic.partitions.len()),
                    encoded.len() as i64,
                );
                let offset = topic.partitions[partition].end;
                rows.push(values![
                    topic.position(partition, offset),
                    now,
                    bytes,
                    encoded
                ]);
                topic.partitions[partition].end += 1;
                topic.bytes += bytes;
            }

            topic.save(&mut tx).await?;
            tx.signal(name);
        }

        tx.insert_rows(
            "catena_queue_messages (place, created_ms, bytes, message)",
            rows,
        )
        .await?;
        tx.commit().await
    }

    /// All topics share one commit, unless one of them is paused.
    async fn publish_each(&self, messages: &[Message]) -> Published {
        match self.publish(messages).await {
            Err(error) if error.is(&QUEUE_UNAVAILABLE) => Published::by_topic(self, messages).await,
            result => Published::of(messages, result),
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
        if TopicRow::read(&self.database, topic).await?.is_none() {
            let mut tx = self.database.begin().await?;
            TopicRow::lock(&mut tx, topic, self.options.partitions).await?;
            tx.commit().await?;
        }
        let (database, lease_time) = (self.database.clone(), self.options.lease_time);
        let joined = SqlSubscription::join(database, topic, group, lease_time, patience);
        Ok(Box::new(joined.await?))
    }

    async fn read(&self, name: &str, partition: u32, offset: i64) -> Result<Vec<Delivery>> {
        let topic = TopicRow::read(&self.database, name).await?;
        let topic = topic.ok_or_else(|| not_found("topic", name))?;
        let stored = topic.partitions.get(partition as usize);
        let stored = stored.ok_or_else(|| not_found("partition", &partition.to_string()))?;
        let start = offset.clamp(stored.start, stored.end);
        let range = start..stored.end.min(start + BATCH_MAX as i64);
        topic
            .messages(&self.database, &[(partition as usize, range)])
            .await
    }

    async fn topic_names(&self) -> Result<Vec<String>> {
        topics::names(&self.database).await
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        let groups = Group::offsets(&self.database, name).await?;
        let topic = TopicRow::read(&self.database, name).await?;
        Ok(topic.map(|TopicRow { partitions, .. }| Topic { partitions, groups }))
    }

    async fn set_partitions(&self, name: &str, partitions: u32) -> Result<()> {
        let topic = self.existing_topic(name).await?;
        topic.check_growth(partitions)?;
        if topic.partitions.len() == partitions as usize {
            return Ok(());
        }
        // If this process dies, the pause ends by itself.
        let until_ms = self.database.now().await? + millis(PAUSE_MAX);
        self.pause(name, until_ms).await?;
        let grown = self.grow_when_drained(name, partitions, until_ms).await;
        grown.and(self.pause(name, 0).await)
    }

    async fn delete_group(&self, topic: &str, name: &str) -> Result<()> {
        if Group::read(&self.database, topic, name).await?.is_none() {
            return Err(not_found("group", name));
        }

        let (mut tx, mut group) = self.lock_empty_group(topic, name).await?;
        if !group.members.is_empty() {
            // A member whose lease has ended may just be idle. If so, it joins again after its removal.
            group.members.clear();
            tx.signal(topic);
            group.save(tx, topic, name).await?;
            sleep(2 * CHECK_INTERVAL_MAX).await;
            (tx, group) = self.lock_empty_group(topic, name).await?;
            if !group.members.is_empty() {
                return Err(has_members(name));
            }
        }

        let delete = "DELETE FROM catena_queue_groups WHERE topic = ? AND name = ?";
        tx.execute(delete, values![topic, name]).await?;
        tx.commit().await
    }

    async fn is_full(&self) -> Result<bool> {
        Ok(self.size().await?.is_some_and(|(bytes, max)| bytes >= max))
    }

    async fn size(&self) -> Result<Option<(u64, u64)>> {
        let rows = self.database.query(TOTAL_BYTES, values![]).await?;
        Ok(Some((topics::total_bytes(&rows)?, self.options.max_bytes)))
    }

    async fn close(&self) {
        self.tasks.stop().await;
        self.database.close().await;
    }

    fn database(&self) -> Option<&Database> {
        Some(&self.database)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn writer_waits_for_a_slow_transaction_of_its_process() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}/queue.db", dir.path().display());
        let queue = SqlQueue::connect(&url, &Options::default()).await.unwrap();

        let transaction = queue.database.begin().await.unwrap();
        let slow_commit = async {
            tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
            transaction.commit().await
        };
        let messages = [Message::new("topic", "key", "payload")];
        tokio::try_join!(slow_commit, queue.publish(&messages)).unwrap();
    }
}
