//! The settings of a program's database and queue.

use std::time::Duration;

use catena_data::Database;
use catena_queue::{Options, PARTITIONS_MAX};

use crate::{
    Settings, StartError,
    settings::{Key, SettingValue, TypedKey, Values, parse},
};

/// The name of the setting with the queue's URL.
pub const QUEUE_URL: &str = "queue.url";

const TOPIC: &str = "Queue";

const URL: TypedKey<String> = Key::new(
    "url",
    "URL",
    "Queue between the services: sqlite:FILE on one machine, mysql://…, mariadb://…, postgres://… \
     or kafka://…",
)
.default("sqlite:queue.db")
.parse(|url| catena_queue::check_url(url).map(|()| url.to_owned()))
.redact(parse::without_password)
.typed();

const PARTITIONS: TypedKey<u32> = Key::new("partitions", "NUMBER", "Partitions of a new topic")
    .default("8")
    .parse(|text| parse::number(text, "a number of partitions", 1..=PARTITIONS_MAX as u64))
    .typed();

const RETENTION: TypedKey<Duration> = Key::duration(
    "retention",
    "1h",
    "How long an SQL queue keeps messages that all groups have consumed",
)
.typed();

const MAX_BYTES: TypedKey<u64> = Key::new(
    "max-bytes",
    "BYTES",
    "Size of an SQL queue above which publishing fails",
)
.default("1073741824")
.parse(|text| parse::bytes(text, 1 << 16..=1 << 50))
.typed();

const OUTBOX_MAX: TypedKey<u64> = Key::new(
    "outbox-max",
    "NUMBER",
    "Maximum number of unsent messages before a service refuses new work",
)
.default("100000")
.parse(|text| parse::number(text, "a number of messages", 1..=100_000_000))
.typed();

const ATTEMPTS: TypedKey<u32> = Key::new(
    "attempts",
    "NUMBER",
    "Number of attempts to handle a message before it becomes a dead letter",
)
.default("5")
.parse(|text| parse::number(text, "a number of attempts", 2..=1_000_000))
.typed();

const RETRY_PAUSE: TypedKey<Duration> = Key::duration(
    "retry-pause",
    "1s",
    "Pause after the first failed attempt; it doubles each time, up to 5 minutes",
)
.typed();

const BARRIER_RETENTION: TypedKey<Duration> = Key::duration(
    "barrier-retention",
    "168h",
    "How long a service detects duplicates of a consumed message",
)
.typed();

const LEASE_TIME: TypedKey<Duration> = Key::duration(
    "lease-time",
    "10s",
    "Time after which other instances take over the work of an instance that has died",
)
.parse(lease_time)
.typed();

const QUEUE: [Key; 9] = [
    URL.key,
    PARTITIONS.key,
    RETENTION.key,
    MAX_BYTES.key,
    OUTBOX_MAX.key,
    ATTEMPTS.key,
    RETRY_PAUSE.key,
    BARRIER_RETENTION.key,
    LEASE_TIME.key,
];

fn get<T: SettingValue>(values: &Values, key: &TypedKey<T>) -> T {
    key.read(values.text(&format!("queue.{}", key.key.name)))
}

/// A lease is renewed after a third of its time, with a commit.
fn lease_time(text: &str) -> Result<String, String> {
    match catena_text::duration(text) {
        Ok(time) if !(1..=300).contains(&time.as_secs()) => Err("expected 1s to 5m".to_owned()),
        Ok(_) | Err(_) => parse::duration(text),
    }
}

/// The setting `database` of a service.
pub const fn database_key(default: &'static str) -> Key {
    let help = "Database of the service: sqlite:FILE on one machine, mysql://…, mariadb://… or \
        postgres://…";
    let key = Key::new("database", "URL", help).default(default);
    key.parse(database_url).redact(parse::without_password)
}

/// The setting `shards` of a service.
pub const fn shards_key() -> Key {
    let help = "Additional databases to which hash buckets of users can be moved, separated by \
        commas; their order must not change";
    Key::new("shards", "URLS", help)
        .parse(|urls| {
            catena_text::list(urls)
                .try_for_each(|url| database_url(url).map(drop))
                .map(|()| urls.to_owned())
        })
        .redact(parse::without_passwords)
}

fn database_url(url: &str) -> Result<String, String> {
    Database::check_sql_url(url).map_err(|error| error.cause())?;
    Ok(url.to_owned())
}

#[derive(Clone)]
pub(crate) struct MessagingSettings {
    pub(super) queue_url: String,
    pub(super) options: Options,
    /// The database and further shards. Empty for `catena`, whose services have their own settings.
    pub(super) databases: Vec<String>,
}

impl Settings {
    /// Gives the program a database and a queue, which [`App::messaging`](crate::App::messaging)
    /// opens. `url` is the default of the flag `--database`. The program also gets `--shards` and the
    /// flags that begin with `--queue-`.
    #[must_use]
    pub fn database(self, url: &str) -> Self {
        let mut this = self.with_queue();
        if let Some(messaging) = &mut this.messaging {
            messaging.databases = vec![url.to_owned()];
        }
        this
    }

    /// Sets the default of the flag `--queue-url`. Default: `sqlite:queue.db`.
    #[must_use]
    pub fn queue(self, url: &str) -> Self {
        let mut this = self.with_queue();
        if let Some(messaging) = &mut this.messaging {
            url.clone_into(&mut messaging.queue_url);
        }
        this
    }

    /// Adds the settings of the queue.
    #[doc(hidden)]
    #[must_use]
    pub fn with_queue(mut self) -> Self {
        self.messaging.get_or_insert_with(|| MessagingSettings {
            queue_url: URL.key.default.to_owned(),
            options: Options::default(),
            databases: Vec::new(),
        });
        self
    }
}

impl MessagingSettings {
    pub(crate) fn declare(&self, values: &mut Values) {
        if let Some(url) = self.databases.first() {
            values.declare("", TOPIC, database_key(""));
            values.declare("", TOPIC, shards_key());
            values.set_default("database", url);
        }
        for key in QUEUE {
            values.declare("queue", TOPIC, key);
        }
        values.set_default(QUEUE_URL, &self.queue_url);
    }

    /// Applies values that were checked.
    pub(crate) fn read(&mut self, values: &Values) -> Result<(), StartError> {
        if values.get(QUEUE_URL).is_none() {
            return Ok(());
        }

        let options = &mut self.options;
        self.queue_url = get(values, &URL);
        options.partitions = get(values, &PARTITIONS);
        options.retention = Some(get(values, &RETENTION));
        options.max_bytes = get(values, &MAX_BYTES);
        options.outbox_max = get(values, &OUTBOX_MAX);
        options.attempts = get(values, &ATTEMPTS);
        options.retry_pause = get(values, &RETRY_PAUSE);
        options.barrier_retention = get(values, &BARRIER_RETENTION);
        options.lease_time = get(values, &LEASE_TIME);

        if let Some(first) = values.get("database") {
            let urls = [first.text.as_str()]
                .into_iter()
                .chain(catena_text::list(values.text(shards_key().name)));
            self.databases = urls.map(str::to_owned).collect();
        }

        let only_for_sql = values
            .given("queue.retention")
            .or(values.given("queue.max-bytes"));
        match only_for_sql.filter(|_| self.queue_url.starts_with("kafka:")) {
            Some(setting) => Err(StartError::Setting(format!(
                "{} does not apply to Kafka: change the settings of its topics instead",
                setting.origin
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_of_the_flags_are_those_of_the_library() {
        let mut settings = Settings::new("a").with_queue().messaging.unwrap();
        let mut values = Values::default();
        settings.declare(&mut values);
        settings.read(&values).unwrap();
        assert_eq!(
            format!("{:?}", settings.options),
            format!("{:?}", Options::default())
        );
    }
}
