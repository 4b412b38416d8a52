//! [`Load`]: what the collector knows about the load of services.

use std::{collections::BTreeMap, time::Duration};

use catena_collector::{Client, ProcessReport, topology::Topology};
use catena_middleware::Result;

/// A collector that has just started has not heard of all processes. Its rates count only if they
/// cover this share of the period.
const COVERAGE_MIN: f64 = 0.9;

#[derive(Default)]
pub(crate) struct Load {
    /// `None` if its rates are not reliable.
    topology: Option<Topology>,
    processes: Vec<ProcessReport>,
}

impl Load {
    /// Rates are averages over `period`.
    pub(crate) async fn read(collector: &Client, period: Duration) -> Result<Self> {
        let (topology, processes) =
            tokio::try_join!(collector.topology(period), collector.processes())?;
        let is_covered = topology.seconds >= COVERAGE_MIN * period.as_secs_f64();
        let topology = is_covered.then_some(topology);
        Ok(Self {
            topology,
            processes,
        })
    }

    /// The requests and messages per second of all instances together. For a service that reports
    /// nothing, or only sampled spans, its callers know more.
    pub(crate) fn rate(&self, service: &str) -> Option<f64> {
        let topology = self.topology.as_ref()?;
        let own = topology.nodes.iter().find(|node| node.name == service);
        let calls = topology
            .edges
            .iter()
            .filter(|edge| edge.to == service && !edge.is_async);
        let of_callers: f64 = calls.map(|edge| edge.summary.rate).sum();
        Some(own.map_or(0.0, |node| node.summary.rate).max(of_callers))
    }

    /// The messages that wait for a service. A partition has one consumer, so the result is at most
    /// `target` for each partition.
    pub(crate) fn lag(&self, service: &str, target: f64) -> Option<f64> {
        let by_topic = |name: &str| {
            let mut values = BTreeMap::new();
            let metrics = self.processes.iter().flat_map(|process| &process.metrics);
            for metric in metrics.filter(|it| {
                it.name == name && it.labels.get("group").is_some_and(|it| it == service)
            }) {
                let value = values.entry(metric.labels.get("topic")).or_insert(0.0);
                *value = metric.value.max(*value);
            }
            values.into_values()
        };

        let partitions = by_topic("catena_queue_partitions").reduce(f64::max)?;
        Some(
            by_topic("catena_queue_lag")
                .sum::<f64>()
                .min(partitions * target),
        )
    }
}
