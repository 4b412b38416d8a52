//! Adds partitions to a topic, and keeps the order of each key.
//!
//! 1. Set the topic's `max.message.bytes` so low that the brokers refuse all messages.
//! 2. Wait until all groups have committed all messages.
//! 3. Add the partitions.
//! 4. Wait until no publisher can have a message under way that assumes the old number.
//! 5. Remove the setting.
//!
//! The setting also marks a run that was interrupted. The next run finishes it.

use std::{
    collections::BTreeMap,
    thread::sleep,
    time::{Duration, Instant},
};

use catena_middleware::{Error, Result, reasons};
use futures_executor::block_on;
use rdkafka::admin::{AdminClient, AlterConfig, ConfigSource, NewPartitions, ResourceSpecifier};

use super::{
    cluster::{Cluster, POLL_INTERVAL, TIMEOUT, admin_options},
    context::Context,
    publisher::PARTITIONS_CACHE_TIME,
};

const LIMIT: &str = "max.message.bytes";

/// Catena's smallest batch has 81 bytes. The marker that ends another producer's transaction has 78,
/// and must not be refused.
const PAUSED: &str = "80";

/// How long the groups have to commit all messages.
const DRAIN_MAX: Duration = Duration::from_secs(30);

/// The time in which a broker applies a change that it already reports.
const SETTLE_TIME: Duration = Duration::from_secs(1);

struct Growth<'a> {
    cluster: &'a Cluster,
    admin: AdminClient<Context>,
    topic: &'a str,
}

pub(super) fn set_partitions(cluster: &Cluster, topic: &str, partitions: u32) -> Result<()> {
    let before = cluster.existing_topic(topic)?;
    before.check_growth(partitions)?;
    let must_grow = before.partitions.len() < partitions as usize;
    let (admin, _) = cluster.admin()?;
    let growth = Growth {
        cluster,
        admin,
        topic,
    };

    let limit = growth.settings(None)?.remove(LIMIT);
    let was_interrupted = limit.as_deref() == Some(PAUSED);
    if !must_grow && !was_interrupted {
        return Ok(());
    }
    if limit.is_some() && !was_interrupted {
        return Err(conflict(&format!(
            "the topic has its own {LIMIT}, which this command would overwrite; remove the setting, and set it again afterwards"
        )));
    }

    let (mut result, mut may_have_grown) = (Ok(()), was_interrupted);
    if must_grow {
        result = growth.set_paused(true).and_then(|()| growth.drain());
        may_have_grown |= result.is_ok();
        result = result.and_then(|()| growth.grow(partitions as usize));
    }
    if may_have_grown {
        sleep(SETTLE_TIME + PARTITIONS_CACHE_TIME + TIMEOUT);
    }

    growth.set_paused(false).map_err(|error| {
        let cause = error.message().to_owned();
        error.with_message(format!(
            "the topic {topic} may still refuse messages; run the command again: {cause}"
        ))
    })?;
    result
}

impl Growth<'_> {
    /// The topic's own settings, as one broker or any broker knows them.
    fn settings(&self, broker: Option<i32>) -> Result<BTreeMap<String, String>> {
        let (topic, mut settings) = (ResourceSpecifier::Topic(self.topic), BTreeMap::new());
        let options = admin_options().broker_id(broker);
        let answers = block_on(self.admin.describe_configs([&topic], &options));
        for answer in self.cluster.check(answers)? {
            let entries = self.cluster.check(answer)?.entries;
            // rdkafka drops the error of a resource. Every topic has default settings.
            if entries.is_empty() {
                let text = format!("cannot read the settings of the topic {}", self.topic);
                return self.cluster.check(Err(text));
            }
            let own = (entries.into_iter()).filter(|own| own.source == ConfigSource::DynamicTopic);
            settings.extend(own.filter_map(|own| Some((own.name, own.value?))));
        }
        Ok(settings)
    }

    fn is_paused(&self, broker: Option<i32>) -> Result<bool> {
        Ok((self.settings(broker)?.get(LIMIT)).is_some_and(|limit| limit == PAUSED))
    }

    fn set_paused(&self, is_paused: bool) -> Result<()> {
        // The request replaces all settings of the topic.
        let mut settings = self.settings(None)?;
        settings.remove(LIMIT);
        settings.extend(is_paused.then(|| (LIMIT.to_owned(), PAUSED.to_owned())));

        let mut change = AlterConfig::new(ResourceSpecifier::Topic(self.topic));
        for (name, value) in &settings {
            change = change.set(name, value);
        }

        let answers = block_on(self.admin.alter_configs([&change], &admin_options()));
        for answer in self.cluster.check(answers)? {
            self.cluster.check(answer.map_err(|(_, code)| code))?;
        }

        // rdkafka does not report a refusal.
        let what = "the topic's new settings; the user may lack the permission AlterConfigs";
        for broker in self.cluster.brokers(self.topic)? {
            self.cluster.wait_for(what, || {
                Ok((self.is_paused(Some(broker))? == is_paused).then_some(()))
            })?;
        }
        sleep(SETTLE_TIME);
        Ok(())
    }

    fn drain(&self) -> Result<()> {
        let end = Instant::now() + DRAIN_MAX;
        while let Some(problem) = self.cluster.existing_topic(self.topic)?.undrained() {
            if Instant::now() >= end {
                return Err(conflict(&problem));
            }
            sleep(5 * POLL_INTERVAL);
        }
        match self.is_paused(None)? {
            true => Ok(()),
            false => Err(conflict("another command has changed the topic's settings")),
        }
    }

    fn grow(&self, partitions: usize) -> Result<()> {
        let change = NewPartitions::new(self.topic, partitions);
        let answers = block_on(self.admin.create_partitions([&change], &admin_options()));
        for answer in self.cluster.check(answers)? {
            self.cluster.check(answer.map_err(|(_, code)| code))?;
        }
        let producer = self.cluster.producer()?;
        self.cluster.wait_for("the new partitions", || {
            Ok((self.cluster.ensure_topic(&producer, self.topic)? >= partitions).then_some(()))
        })
    }
}

fn conflict(problem: &str) -> Error {
    Error::of(&reasons::CONFLICT).with_message(format!("no partition was added: {problem}"))
}
