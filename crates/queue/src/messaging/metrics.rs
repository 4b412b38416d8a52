//! [`Metrics`]: the metrics of outboxes and consumers.

use catena_telemetry::metrics::{
    Registry,
    prometheus::{Error, IntCounterVec, IntGaugeVec},
};

/// The metrics of all services of a process. Clones share their values.
#[derive(Clone, Debug)]
pub struct Metrics {
    pub(super) consumed: IntCounterVec,
    pub(super) lag: IntGaugeVec,
    pub(super) partitions: IntGaugeVec,
    pub(super) parked: IntGaugeVec,
    pub(super) dead: IntGaugeVec,
    pub(super) outbox: IntGaugeVec,
    pub(super) outbox_age: IntGaugeVec,
    pub(super) outbox_max: IntGaugeVec,
    pub(super) unavailable_buckets: IntGaugeVec,
    /// Without labels. Kafka has no values.
    pub(super) size: IntGaugeVec,
    pub(super) budget: IntGaugeVec,
}

impl Metrics {
    /// Registers the metrics.
    pub fn register(registry: &Registry) -> Result<Self, Error> {
        let labels = ["topic", "group"];
        let of_group = |name, help| registry.gauges(name, help, &labels);
        let of_service = |name, help| registry.gauges(name, help, &["service"]);
        Ok(Self {
            consumed: registry.counters(
                "catena_queue_consumed_total",
                "Messages that this process has consumed, including duplicates.",
                &labels,
            )?,
            lag: of_group(
                "catena_queue_lag",
                "Messages that a consumer group has not committed.",
            )?,
            partitions: of_group(
                "catena_queue_partitions",
                "Partitions of a topic, which limit the consumers of a group.",
            )?,
            parked: of_group(
                "catena_queue_parked",
                "Messages that have failed, or wait behind one that has failed.",
            )?,
            dead: of_group(
                "catena_queue_dead_letters",
                "Dead letters that were neither replayed nor discarded.",
            )?,
            outbox: of_service(
                "catena_outbox_messages",
                "Messages that wait in the outboxes of a service.",
            )?,
            outbox_max: of_service(
                "catena_outbox_messages_max",
                "Number of outbox messages at which a service refuses new work.",
            )?,
            unavailable_buckets: of_service(
                "catena_buckets_unavailable",
                "Hash buckets whose shard is blocked or missing.",
            )?,
            size: registry.gauges(
                "catena_queue_size_bytes",
                "Size of the messages in the SQL queue.",
                &[],
            )?,
            budget: registry.gauges(
                "catena_queue_budget_bytes",
                "Size at which the SQL queue is full.",
                &[],
            )?,
            outbox_age: of_service(
                "catena_outbox_age_seconds",
                "How long the oldest message has waited in an outbox of a service.",
            )?,
        })
    }
}
