//! Creates topics that keep their messages, and finds topics that may not.

use std::collections::BTreeMap;

use catena_middleware::Result;
use futures_executor::block_on;
use rdkafka::{
    admin::{AdminClient, NewTopic, ResourceSpecifier, TopicReplication},
    error::RDKafkaErrorCode as Code,
    metadata::{Metadata, MetadataTopic},
};

use super::{
    cluster::{Cluster, admin_options, is_usable},
    context::Context,
};
use crate::{Weakness, dead_letters::is_dead_letter_topic, namespace::CLAIMS_TOPIC};

/// With three copies, a topic can do without one broker, and still has each new message twice.
const COPIES: i32 = 3;

/// The replication factor that stands for the brokers' default.
const DEFAULT_COPIES: i32 = -1;

const MIN_COPIES: &str = "min.insync.replicas";

/// Kafka's default retention, a week. A shorter one is a weakness.
const RETENTION_MIN_MS: i64 = 7 * 24 * 3600 * 1000;

/// The settings of a topic or a broker. They are empty if the user may not read them.
#[derive(Default)]
struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Reads the settings of each resource.
    fn of(admin: &AdminClient<Context>, resources: &[ResourceSpecifier<'_>]) -> Vec<Self> {
        let answers = block_on(admin.describe_configs(resources, &admin_options()));
        let answers = answers.unwrap_or_default().into_iter().map(|answer| {
            let entries = answer.map(|answer| answer.entries).unwrap_or_default();
            let pairs = (entries.into_iter()).filter_map(|it| Some((it.name, it.value?)));
            Self(pairs.collect())
        });
        let mut all: Vec<_> = answers.collect();
        all.resize_with(resources.len(), Self::default);
        all
    }

    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.text(name).parse().ok()
    }
}

/// Creates a topic, unless it exists. Without a replication factor in the URL, it asks for fewer and
/// fewer copies until the brokers agree. Counting the brokers would miss one that is restarting.
pub(super) fn create_topic(cluster: &Cluster, name: &str) -> Result<()> {
    let (admin, options) = cluster.admin()?;
    let broker = cluster.brokers(name)?.first().copied();
    let broker = broker.map(ResourceSpecifier::Broker);
    let defaults = Settings::of(&admin, broker.as_slice()).pop();
    let defaults = defaults.unwrap_or_default();

    let partitions = cluster.options.partitions_of(name).cast_signed();
    let given = cluster.address.replication_factor.map(i32::from);
    let usual = defaults.number("default.replication.factor").unwrap_or(0);
    let mut copies = given.unwrap_or(COPIES.max(usual));
    loop {
        // Kafka's retention would delete messages whether or not they are committed.
        let mut topic = NewTopic::new(name, partitions, TopicReplication::Fixed(copies))
            .set("cleanup.policy", "delete")
            .set("retention.ms", "-1")
            .set("retention.bytes", "-1");
        if copies >= COPIES && defaults.number(MIN_COPIES).unwrap_or(1) < 2 {
            topic = topic.set(MIN_COPIES, "2");
        }

        let answers = cluster.check(block_on(admin.create_topics([&topic], &options)))?;
        let may_change = given.is_none() && copies > 1;
        copies = match answers[..] {
            [Err((_, Code::InvalidReplicationFactor))] if may_change => copies - 1,
            [Err((_, Code::PolicyViolation))] if may_change => DEFAULT_COPIES,
            [Err((_, code))] if code != Code::TopicAlreadyExists => {
                let text = format!("cannot create the topic {name}: {code}");
                return Err(cluster.refusal(name, Some(code), text));
            }
            _ => return Ok(()),
        };
    }
}

fn copies(topic: &MetadataTopic) -> Option<usize> {
    let partitions = topic.partitions().iter();
    partitions.map(|it| it.replicas().len()).min()
}

/// Whether the brokers could keep more copies of a topic than it has, up to three.
pub(super) fn lacks_copies(metadata: &Metadata, topic: &MetadataTopic) -> bool {
    let possible = metadata.brokers().len().min(COPIES as usize);
    copies(topic).is_some_and(|copies| copies < possible)
}

pub(super) fn weak_topics(cluster: &Cluster) -> Result<Vec<(String, Weakness)>> {
    let metadata = cluster.metadata()?;
    let topics = Vec::from_iter(metadata.topics().iter().filter(|it| is_usable(it.name())));
    let names = Vec::from_iter(topics.iter().map(|it| ResourceSpecifier::Topic(it.name())));
    let (admin, _) = cluster.admin()?;
    let mut weak = Vec::new();
    for (topic, settings) in topics.into_iter().zip(Settings::of(&admin, &names)) {
        let (name, copies) = (topic.name(), copies(topic).unwrap_or(0));
        let has_few_copies = copies == 1 || lacks_copies(&metadata, topic);
        let found = (has_few_copies.then_some(Weakness::FewCopies).into_iter())
            .chain(weak_settings(name, copies, &settings));
        weak.extend(found.map(|weakness| (name.to_owned(), weakness)));
    }
    weak.sort();
    Ok(weak)
}

fn weak_settings(topic: &str, copies: usize, settings: &Settings) -> Vec<Weakness> {
    let needed_ms = match is_dead_letter_topic(topic) || topic == CLAIMS_TOPIC {
        true => i64::MAX,
        false => RETENTION_MIN_MS,
    };
    let is_limited = |name, needed: i64| {
        let limit = settings.number::<i64>(name);
        limit.is_some_and(|limit| (0..needed).contains(&limit))
    };
    let deletes = settings.text("cleanup.policy").contains("compact")
        || is_limited("retention.bytes", i64::MAX)
        || is_limited("retention.ms", needed_ms);

    let needs_one = copies >= COPIES as usize && settings.text(MIN_COPIES) == "1";
    let is_unclean = copies > 1 && settings.text("unclean.leader.election.enable") == "true";
    let all = [
        needs_one.then_some(Weakness::ConfirmedByOneCopy),
        is_unclean.then_some(Weakness::UncleanElection),
        deletes.then_some(Weakness::DeletesMessages),
    ];
    all.into_iter().flatten().collect()
}
