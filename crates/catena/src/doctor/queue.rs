//! Checks that the topics in Kafka keep their messages.

use std::collections::BTreeMap;

use catena_app::module::{Finding, QUEUE_URL};
use catena_middleware::reasons;
use catena_queue::{Options, Weakness, namespace};

use crate::run::settings::RunSettings;

const CHECK: &str = "queue";

/// The most topics that a finding names.
const NAMES_MAX: usize = 8;

/// An SQL queue is not checked, because opening would create it.
pub(super) async fn check(settings: &RunSettings) -> Vec<Finding> {
    let url = settings.values.text(QUEUE_URL);
    let is_used = settings.services.iter().any(|it| it.queue().is_some());
    if !is_used || !url.starts_with("kafka:") {
        return Vec::new();
    }

    let queue = match catena_queue::connect(url, &Options::default()).await {
        Ok(queue) => namespace::for_operator(queue, settings.values.text("namespace")),
        Err(cause) => return vec![Finding::failure(CHECK, cause, "correct --queue-url")],
    };
    let weak = queue.weak_topics().await;

    queue.close().await;
    match weak {
        Ok(weak) if weak.is_empty() => {
            vec![Finding::ok(CHECK, "no topic in Kafka is known to be weak")]
        }
        Ok(weak) => findings(weak),
        Err(error) if error.is(&reasons::NOT_FOUND) => {
            vec![Finding::ok(
                CHECK,
                "the namespace has no topics in Kafka yet",
            )]
        }
        Err(error) => vec![Finding::warning(
            CHECK,
            format!("cannot check the topics: {}", error.message()),
            "start the brokers, or correct --queue-url; until then, messages wait in the outboxes",
        )],
    }
}

/// One finding for each kind of weakness.
fn findings(weak: Vec<(String, Weakness)>) -> Vec<Finding> {
    let mut by_weakness = BTreeMap::<_, Vec<_>>::new();
    for (topic, weakness) in weak {
        by_weakness.entry(weakness).or_default().push(topic);
    }
    let finding = |(weakness, topics): (Weakness, Vec<String>)| {
        let (named, more) = topics.split_at(topics.len().min(NAMES_MAX));
        let more = match more.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let detail = format!("topics {}{more}: {}", named.join(", "), weakness.problem());
        Finding::warning(CHECK, detail, weakness.remedy())
    };
    by_weakness.into_iter().map(finding).collect()
}
