//! Metrics of a process's outgoing calls.

use catena_telemetry::metrics::write_samples;

use super::{Channel, Totals};
use crate::balance::InstanceView;

/// Reads a counter's value.
type CounterValue = fn(&Totals) -> u64;

/// The share of an instance in a gauge.
type InstanceValue = fn(&InstanceView) -> u64;

const COUNTERS: [(&str, &str, CounterValue); 4] = [
    ("calls", "calls to a service", |totals| totals.calls),
    ("repeats", "retries of calls", |totals| totals.repeats),
    (
        "panics",
        "picks that ignored ejections because too many instances were ejected",
        |totals| totals.panics,
    ),
    (
        "ejections",
        "instances ejected because calls to them failed",
        |totals| totals.ejections,
    ),
];

const GAUGES: [(&str, &str, InstanceValue); 4] = [
    ("instances", "known instances of a service", |_| 1),
    (
        "unhealthy_instances",
        "instances that fail their health checks",
        |view| u64::from(!view.alive),
    ),
    (
        "ejected_instances",
        "instances that are ejected at the moment",
        |view| u64::from(view.ejected),
    ),
    ("in_flight", "running calls to a service", |view| {
        u64::from(view.in_flight)
    }),
];

/// Appends the metrics of the given channels, one for each service, in Prometheus text format.
pub fn write_metrics(channels: &[Channel], text: &mut String) {
    let labels = || {
        channels
            .iter()
            .map(|channel| [("service", channel.service().as_str())])
    };

    for (name, help, count) in COUNTERS {
        let values = channels.iter().map(|channel| count(&channel.totals()));
        write_samples(
            text,
            &format!("catena_channel_{name}_total"),
            help,
            labels().zip(values),
        );
    }

    let instances: Vec<_> = channels.iter().map(Channel::instances).collect();
    for (name, help, value) in GAUGES {
        let sums = instances.iter().map(|views| views.iter().map(value).sum());
        write_samples(
            text,
            &format!("catena_channel_{name}"),
            help,
            labels().zip(sums),
        );
    }
}
