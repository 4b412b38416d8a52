//! [`Cluster`]: the clients of a Kafka cluster, and the calls that block.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    ops::Range,
    sync::{Arc, Mutex},
    thread::sleep,
    time::{Duration, Instant},
};

use catena_data::check_name;
use catena_middleware::{Error, Result, reasons};
use futures_executor::block_on;
use rdkafka::{
    Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
    client::Client,
    config::FromClientConfigAndContext,
    consumer::{BaseConsumer, Consumer},
    error::{KafkaError, RDKafkaErrorCode},
    metadata::Metadata,
    producer::{FutureProducer, Producer},
};

use super::{
    address::Address,
    context::{Context, lock},
    durability, record,
};
use crate::{
    Delivery, Options, Topic, Weakness,
    namespace::{CLAIMS_DENIED, CLAIMS_TOPIC},
    queue::{BATCH_MAX, not_found},
};

/// The time limit of a request, and of the delivery of a message.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before the brokers are asked again for a change.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Kafka's own topics.
const INTERNAL: [&str; 3] = [
    "__consumer_offsets",
    "__share_group_state",
    "__transaction_state",
];

pub(super) struct Cluster {
    pub(super) address: Address,
    pub(super) options: Options,
    pub(super) context: Context,
    pub(super) clients: Mutex<Clients>,
    groups: Mutex<Groups>,
    /// The topics whose missing copies were logged.
    reported: Mutex<BTreeSet<String>>,
}

/// The clients that stay connected. Each is created when it is first needed.
#[derive(Default)]
pub(super) struct Clients {
    producer: Option<FutureProducer<Context>>,
    /// By group id, consumers that only ask for offsets. librdkafka needs one for each group.
    observers: BTreeMap<Option<String>, Arc<BaseConsumer<Context>>>,
}

/// Ids of groups. They are cached, because the brokers describe all their groups in each answer.
#[derive(Default)]
struct Groups {
    listed: Option<(Instant, BTreeSet<String>)>,
    /// The groups that this client has joined, which the list may still lack.
    joined: BTreeSet<String>,
}

pub(super) fn group_id(topic: &str, group: &str) -> String {
    format!("{topic}:{group}")
}

impl Cluster {
    pub(super) fn new(address: Address, options: Options) -> Self {
        Self {
            address,
            options,
            context: Context::default(),
            clients: Mutex::default(),
            groups: Mutex::default(),
            reported: Mutex::default(),
        }
    }

    pub(super) fn check<T>(&self, result: Result<T, impl Display>) -> Result<T> {
        result.map_err(|error| self.context.unavailable(error))
    }

    /// The error for a request about a topic that the brokers have refused.
    pub(super) fn refusal(
        &self,
        topic: &str,
        code: Option<RDKafkaErrorCode>,
        text: String,
    ) -> Error {
        use RDKafkaErrorCode::{
            ClusterAuthorizationFailed, PolicyViolation, TopicAuthorizationFailed,
        };
        match code {
            Some(ClusterAuthorizationFailed | PolicyViolation | TopicAuthorizationFailed)
                if topic == CLAIMS_TOPIC =>
            {
                Error::of(&CLAIMS_DENIED).with_message(format!(
                    "Kafka: {text}; this topic keeps namespaces apart: create it, and let the user write and read it"
                ))
            }
            _ => self.context.unavailable(text),
        }
    }

    /// The properties in the URL replace `settings`.
    fn client<T: FromClientConfigAndContext<Context>>(
        &self,
        settings: &[(&str, &str)],
    ) -> Result<T> {
        let mut config = self.address.config.clone();
        config.set_log_level(rdkafka::config::RDKafkaLogLevel::Warning);
        let common = [
            ("client.id", "catena"),
            ("allow.auto.create.topics", "false"),
            ("reconnect.backoff.max.ms", "2000"),
            ("socket.keepalive.enable", "true"),
        ];
        for (name, value) in common.iter().chain(settings) {
            if self.address.config.get(name).is_none() {
                config.set(*name, *value);
            }
        }
        self.check(config.create_with_context(self.context.for_member()))
    }

    /// The producer is not idempotent, so that only the broker's answer confirms a message. An idempotent
    /// one also confirms a refused batch if a later one succeeds, and a broker that does not know the
    /// producer yet accepts the later one. The consumers' barrier skips the duplicates of retries.
    pub(super) fn producer(&self) -> Result<FutureProducer<Context>> {
        let mut clients = lock(&self.clients);
        match &clients.producer {
            Some(producer) => Ok(producer.clone()),
            None => {
                let producer = self.client(&[
                    ("acks", "all"),
                    ("enable.idempotence", "false"),
                    ("linger.ms", "1"),
                    ("message.timeout.ms", &TIMEOUT.as_millis().to_string()),
                ])?;
                Ok(clients.producer.insert(producer).clone())
            }
        }
    }

    pub(super) fn consumer<T: FromClientConfigAndContext<Context>>(
        &self,
        settings: &[(&str, &str)],
    ) -> Result<T> {
        let common = [
            ("enable.auto.commit", "false"),
            ("isolation.level", "read_committed"),
            ("auto.offset.reset", "earliest"),
            ("queued.max.messages.kbytes", "8192"),
            ("fetch.queue.backoff.ms", "10"),
        ];
        self.client(&[&common[..], settings].concat())
    }

    pub(super) fn admin(&self) -> Result<(AdminClient<Context>, AdminOptions)> {
        Ok((self.client(&[])?, admin_options()))
    }

    fn observer(&self, group_id: Option<&str>) -> Result<Arc<BaseConsumer<Context>>> {
        let (mut clients, key) = (lock(&self.clients), group_id.map(str::to_owned));
        if let Some(observer) = clients.observers.get(&key) {
            // Its errors would pile up otherwise.
            while observer.poll(Duration::from_millis(1)).is_some() {}
            return Ok(observer.clone());
        }
        let observer = self.consumer(group_id.map(|id| ("group.id", id)).as_slice())?;
        let observer = Arc::new(observer);
        clients.observers.insert(key, Arc::clone(&observer));
        Ok(observer)
    }

    pub(super) fn brokers(&self, topic: &str) -> Result<Vec<i32>> {
        let metadata = self.check(self.observer(None)?.fetch_metadata(Some(topic), TIMEOUT))?;
        Ok(metadata
            .brokers()
            .iter()
            .map(|broker| broker.id())
            .collect())
    }

    /// The client learns the id from the brokers' metadata.
    pub(super) fn id(&self) -> Result<String> {
        let observer = self.observer(None)?;
        self.check(observer.fetch_metadata(Some(CLAIMS_TOPIC), TIMEOUT))?;
        let id = observer.client().fetch_cluster_id(TIMEOUT);
        Ok(id.unwrap_or_default())
    }

    /// All brokers and topics.
    pub(super) fn metadata(&self) -> Result<Metadata> {
        self.check(self.observer(None)?.fetch_metadata(None, TIMEOUT))
    }

    pub(super) fn topic_names(&self) -> Result<Vec<String>> {
        let metadata = self.metadata()?;
        let names = metadata.topics().iter().map(|topic| topic.name());
        let names = names.filter(|name| is_usable(name)).map(str::to_owned);
        Ok(names.collect::<BTreeSet<_>>().into_iter().collect())
    }

    /// The number of a topic's partitions. The client learns it too.
    fn partitions(
        &self,
        client: &Client<impl rdkafka::ClientContext>,
        name: &str,
    ) -> Result<Option<usize>> {
        let metadata = self.check(client.fetch_metadata(Some(name), TIMEOUT))?;
        let Some(topic) = metadata.topics().first() else {
            return Ok(None);
        };

        if durability::lacks_copies(&metadata, topic)
            && lock(&self.reported).insert(name.to_owned())
        {
            let (problem, remedy) = (Weakness::FewCopies.problem(), Weakness::FewCopies.remedy());
            tracing::warn!(topic = name, "a topic has {problem}: {remedy}");
        }

        match topic.error().map(RDKafkaErrorCode::from) {
            None => Ok(Some(topic.partitions().len()).filter(|count| *count > 0)),
            Some(RDKafkaErrorCode::UnknownTopicOrPartition) => Ok(None),
            Some(code) => Err(self.refusal(name, Some(code), format!("topic {name}: {code}"))),
        }
    }

    /// Creates a topic if it is missing, and returns the number of its partitions.
    pub(super) fn ensure_topic(
        &self,
        producer: &FutureProducer<Context>,
        name: &str,
    ) -> Result<usize> {
        if INTERNAL.contains(&name) {
            let text = format!("the topic {name} belongs to Kafka");
            return Err(Error::of(&reasons::INVALID_PARAM).with_message(text));
        }
        if let Some(partitions) = self.partitions(producer.client(), name)? {
            return Ok(partitions);
        }
        durability::create_topic(self, name)?;
        self.wait_for("the new topic", || self.partitions(producer.client(), name))
    }

    /// Waits until a change has reached the brokers.
    pub(super) fn wait_for<T>(&self, what: &str, get: impl Fn() -> Result<Option<T>>) -> Result<T> {
        let end = Instant::now() + TIMEOUT;
        while Instant::now() < end {
            if let Some(value) = get()? {
                return Ok(value);
            }
            sleep(POLL_INTERVAL);
        }
        self.check(Err(format!("timed out waiting for {what}")))
    }

    /// For each partition, the offsets of its stored messages, up to the first open transaction.
    fn stored(&self, name: &str) -> Result<Option<Vec<Range<i64>>>> {
        if !is_usable(name) {
            return Ok(None);
        }
        let observer = self.observer(None)?;
        let Some(count) = self.partitions(observer.client(), name)? else {
            return Ok(None);
        };
        let ask = |end| {
            let list = self.check(partition_list(name, (0..count).map(|_| end)))?;
            self.offsets(retry(|| observer.offsets_for_times(list.clone(), TIMEOUT)))
        };
        let ranges = ask(Offset::Beginning)?.into_iter().zip(ask(Offset::End)?);
        Ok(Some(ranges.map(|(start, end)| start..end).collect()))
    }

    /// The offsets in an answer; 0 for a partition that has none.
    fn offsets(&self, answer: Result<TopicPartitionList, KafkaError>) -> Result<Vec<i64>> {
        let list = self.check(answer)?;
        let offsets = list.elements().into_iter().map(|partition| {
            self.check(partition.error())?;
            Ok(partition.offset().to_raw().unwrap_or(0).max(0))
        });
        offsets.collect()
    }

    pub(super) fn note_joined(&self, group_id: String) {
        lock(&self.groups).joined.insert(group_id);
    }

    fn group_ids(&self, max_age: Duration) -> Result<BTreeSet<String>> {
        let cached = lock(&self.groups).listed.clone();
        let listed = match cached.filter(|(time, _)| time.elapsed() < max_age) {
            Some((_, listed)) => listed,
            None => {
                let observer = self.observer(None)?;
                let list = self.check(retry(|| observer.fetch_group_list(None, TIMEOUT)))?;
                let ids = list.groups().iter().map(|group| group.name().to_owned());
                let ids: BTreeSet<_> = ids.collect();
                lock(&self.groups).listed = Some((Instant::now(), ids.clone()));
                ids
            }
        };
        Ok(&listed | &lock(&self.groups).joined)
    }

    /// The groups whose ids have Catena's form, each after its topic.
    pub(super) fn groups(&self) -> Result<Vec<(String, String)>> {
        let (ids, topics) = (self.group_ids(Duration::ZERO)?, self.topic_names()?);
        let groups = ids.iter().filter_map(|id| id.split_once(':'));
        let groups = groups.map(|(topic, group)| (topic.to_owned(), group.to_owned()));
        Ok(groups.filter(|(topic, _)| topics.contains(topic)).collect())
    }

    /// Reads the current offsets. The list of groups is cached for `max_age`, so a group that another client
    /// has created within that time can be missing.
    pub(super) fn topic(&self, name: &str, max_age: Duration) -> Result<Option<Topic>> {
        let Some(partitions) = self.stored(name)? else {
            return Ok(None);
        };
        let mut groups = BTreeMap::new();
        for id in self.group_ids(max_age)? {
            if let Some(group) = id.strip_prefix(&group_id(name, "")) {
                let all = partitions.iter().map(|_| Offset::Invalid);
                let list = self.check(partition_list(name, all))?;
                let observer = self.observer(Some(&id))?;
                let committed = retry(|| observer.committed_offsets(list.clone(), TIMEOUT));
                groups.insert(group.to_owned(), self.offsets(committed)?);
            }
        }
        Ok(Some(Topic { partitions, groups }))
    }

    pub(super) fn existing_topic(&self, name: &str) -> Result<Topic> {
        self.topic(name, Duration::ZERO)?
            .ok_or_else(|| not_found("topic", name))
    }

    pub(super) fn read(&self, name: &str, partition: u32, offset: i64) -> Result<Vec<Delivery>> {
        let stored = self.stored(name)?.ok_or_else(|| not_found("topic", name))?;
        let stored = stored.get(partition as usize);
        let stored = stored.ok_or_else(|| not_found("partition", &partition.to_string()))?;
        let (start, mut deliveries) = (offset.max(stored.start), Vec::new());
        if start >= stored.end {
            return Ok(deliveries);
        }

        // librdkafka demands a group, which this consumer never joins, and for which it needs no right.
        let reader: BaseConsumer<Context> = self.consumer(&[
            ("group.id", &group_id(name, ".read")),
            ("enable.partition.eof", "true"),
            ("fetch.wait.max.ms", "10"),
        ])?;

        let mut list = TopicPartitionList::new();
        let start = Offset::Offset(start);
        self.check(list.add_partition_offset(name, partition.cast_signed(), start))?;
        self.check(reader.assign(&list))?;

        let end = Instant::now() + TIMEOUT;
        while deliveries.len() < BATCH_MAX {
            match self.check(reader.poll(TIMEOUT).ok_or("timed out reading messages"))? {
                Err(KafkaError::PartitionEOF(_)) => break,
                Err(error) => match error.rdkafka_error_code() {
                    Some(RDKafkaErrorCode::GroupAuthorizationFailed) if Instant::now() < end => {}
                    code => return Err(self.refusal(name, code, format!("topic {name}: {error}"))),
                },
                Ok(record) => deliveries.push(record::decode(&record)),
            }
        }
        Ok(deliveries)
    }

    /// Deletes the messages that all groups have committed.
    pub(super) fn delete_committed(&self, name: &str) -> Result<()> {
        let topic = self.existing_topic(name)?;
        let first_needed = |partition| {
            let committed = topic.groups.values().map(|offsets| offsets[partition]);
            Offset::Offset(committed.min().unwrap_or(0))
        };
        let list = partition_list(name, (0..topic.partitions.len()).map(first_needed));
        let (admin, options) = self.admin()?;
        let answer = block_on(admin.delete_records(&self.check(list)?, &options));
        self.offsets(answer).map(drop)
    }

    pub(super) fn delete_group(&self, topic: &str, group: &str) -> Result<()> {
        if check_name("topic", topic).is_err() || check_name("group", group).is_err() {
            return Err(not_found("group", group));
        }

        let (id, (admin, options)) = (group_id(topic, group), self.admin()?);
        match self.check(block_on(admin.delete_groups(&[&id], &options)))?[..] {
            [Err((_, RDKafkaErrorCode::GroupIdNotFound))] => Err(not_found("group", group)),
            [Err((_, RDKafkaErrorCode::NonEmptyGroup))] => Err(Error::of(&reasons::CONFLICT)
                .with_message(format!("the group {group} has members: stop them first"))),
            [Err((_, code))] => self.check(Err(format!("cannot delete the group {id}: {code}"))),
            _ => {
                let _observer = lock(&self.clients).observers.remove(&Some(id.clone()));
                let mut groups = lock(&self.groups);
                groups.listed = None;
                groups.joined.remove(&id);
                Ok(())
            }
        }
    }
}

pub(super) fn admin_options() -> AdminOptions {
    AdminOptions::new()
        .request_timeout(Some(TIMEOUT))
        .operation_timeout(Some(TIMEOUT))
}

/// Repeats a request while a partition or a group is getting its leader.
pub(super) fn retry<T>(request: impl Fn() -> Result<T, KafkaError>) -> Result<T, KafkaError> {
    use RDKafkaErrorCode::{
        CoordinatorLoadInProgress, CoordinatorNotAvailable, LeaderNotAvailable, NotCoordinator,
        NotLeaderForPartition,
    };

    let end = Instant::now() + TIMEOUT;
    loop {
        let result = request();
        match result
            .as_ref()
            .err()
            .and_then(KafkaError::rdkafka_error_code)
        {
            Some(
                CoordinatorLoadInProgress
                | CoordinatorNotAvailable
                | LeaderNotAvailable
                | NotCoordinator
                | NotLeaderForPartition,
            ) if Instant::now() < end => sleep(POLL_INTERVAL),
            _ => return result,
        }
    }
}

pub(super) fn is_usable(topic: &str) -> bool {
    check_name("topic", topic).is_ok() && !INTERNAL.contains(&topic)
}

/// A list with an offset for each partition, from partition 0 on.
fn partition_list(
    topic: &str,
    offsets: impl Iterator<Item = Offset>,
) -> Result<TopicPartitionList, KafkaError> {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in (0..).zip(offsets) {
        list.add_partition_offset(topic, partition, offset)?;
    }
    Ok(list)
}
