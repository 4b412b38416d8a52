//! [`Report`]: what a process tells the collector every few seconds.

use std::collections::BTreeMap;

use catena_telemetry::trace::{self, Kind, latency_bucket_end};
use serde::{Deserialize, Serialize};

/// The counter that reports have besides the gauges.
const CPU_SECONDS: &str = "process_cpu_seconds_total";

/// The start of the counters of a gateway's policies, which reports also have if there is room.
const POLICY_COUNTERS: &str = "catena_policy_";

/// The most metrics in a report.
const METRICS_MAX: usize = 2000;

/// The figures of a process since its last report.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The services of the process.
    pub instances: Vec<Instance>,
    /// Their operations, counted before sampling.
    pub series: Vec<Series>,
    /// The current values of the process's gauges, and its CPU time.
    pub metrics: Vec<Metric>,
    /// The address or the name of its machine; empty if it is unknown.
    pub machine: String,
    /// Whether the process shuts down in order.
    pub is_last: bool,
}

/// The collector's answer to a report.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Receipt {
    /// The time until the next report.
    pub interval_ms: u64,
}

/// An instance of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Instance {
    /// The name of the service.
    pub service: String,
    /// The id of the instance.
    pub id: String,
    /// The version of the program, if it has one.
    pub version: String,
    /// When the process has started, in milliseconds since 1970.
    pub started_ms: i64,
}

/// The name of a series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SeriesKey {
    /// The service that has measured it.
    pub service: String,
    /// The instance that has measured it.
    pub instance: String,
    /// What is counted.
    pub kind: Kind,
    /// The called service, the database, the cache, the queue or the publisher; empty for requests.
    pub peer: String,
    /// The route, such as `GET /users/{id}`, the called instance, or the topic.
    pub detail: String,
}

/// A series and its figures.
pub type Series = (SeriesKey, Figures);

/// The number, the errors and the latencies of some operations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    /// The number of operations.
    pub count: u64,
    /// The number of those that have failed.
    pub errors: u64,
    /// The number of operations in each [`trace::latency_bucket`] that has any, in ascending order.
    pub latencies: Vec<(u8, u64)>,
}

impl Figures {
    /// Adds other operations.
    pub fn add(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        self.errors = self.errors.saturating_add(other.errors);
        for &(bucket, count) in &other.latencies {
            match self.latencies.binary_search_by_key(&bucket, |it| it.0) {
                Ok(at) => self.latencies[at].1 = self.latencies[at].1.saturating_add(count),
                Err(at) => self.latencies.insert(at, (bucket, count)),
            }
        }
    }

    /// The share of operations that have failed; 0 without operations.
    pub fn error_ratio(&self) -> f64 {
        self.errors as f64 / self.count.max(1) as f64
    }

    /// The number of operations with a latency.
    pub fn latency_count(&self) -> f64 {
        self.latencies.iter().map(|(_, count)| *count as f64).sum()
    }

    /// The latency in milliseconds that a share of the operations does not exceed. The error is at
    /// most a quarter.
    pub fn quantile_ms(&self, share: f64) -> Option<f64> {
        let mut rest = self.latency_count() * share;
        for (start, end, count) in self.buckets_ms() {
            if count > 0.0 && rest <= count {
                return Some(start + (end - start) * rest / count);
            }
            rest -= count;
        }
        None
    }

    /// About how many operations took longer than `limit_ms`.
    pub fn slower_than(&self, limit_ms: f64) -> f64 {
        let slower = |(start, end, count): (f64, f64, f64)| {
            count * ((end - limit_ms) / (end - start)).clamp(0.0, 1.0)
        };
        self.buckets_ms().map(slower).sum()
    }

    /// About how many milliseconds the operations that took longer than `limit_ms` took together.
    pub fn time_above_ms(&self, limit_ms: f64) -> f64 {
        let time = |(start, end, count): (f64, f64, f64)| {
            count * ((end - limit_ms) / (end - start)).clamp(0.0, 1.0) * (start + end) / 2.0
        };
        self.buckets_ms().map(time).sum()
    }

    /// The start, the end and the operations of each bucket.
    fn buckets_ms(&self) -> impl Iterator<Item = (f64, f64, f64)> {
        let end = |bucket: usize| latency_bucket_end(bucket).as_secs_f64() * 1000.0;
        self.latencies.iter().map(move |&(bucket, count)| {
            let bucket = usize::from(bucket).min(trace::LATENCY_BUCKETS - 1);
            (
                bucket.checked_sub(1).map_or(0.0, end),
                end(bucket),
                count as f64,
            )
        })
    }
}

/// The value of a metric, as `/metrics` shows it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Metric {
    /// The name.
    pub name: String,
    /// The labels.
    pub labels: BTreeMap<String, String>,
    /// The value.
    pub value: f64,
}

/// Combines the figures of all threads.
pub(crate) fn series(all: Vec<trace::Figures>) -> Vec<Series> {
    let mut series = BTreeMap::<SeriesKey, Figures>::new();
    for counted in all {
        let (peer, detail) = match counted.kind {
            Kind::Request if !counted.peer.is_empty() => (
                String::new(),
                format!("{} {}", counted.peer, counted.detail),
            ),
            _ => (counted.peer, counted.detail),
        };

        let key = SeriesKey {
            service: counted.origin.service().to_owned(),
            instance: counted.origin.instance().to_owned(),
            kind: counted.kind,
            peer,
            detail,
        };

        let latencies = (0..=u8::MAX).zip(counted.latencies.map(u64::from));
        series.entry(key).or_default().add(&Figures {
            count: counted.count.into(),
            errors: counted.errors.into(),
            latencies: latencies.filter(|(_, count)| *count > 0).collect(),
        });
    }
    series.into_iter().collect()
}

pub(crate) fn is_reported(name: &str, is_gauge: bool) -> bool {
    is_gauge
        || name == CPU_SECONDS
        || (name.starts_with(POLICY_COUNTERS) && name.ends_with("_total"))
}

/// The gauges, the CPU time and the counters of policies in a text in Prometheus's format.
pub fn metrics(text: &str) -> Vec<Metric> {
    let mut is_wanted = false;
    let samples = text.lines().filter(|line| {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            is_wanted = declared
                .split_once(' ')
                .is_some_and(|(name, kind)| is_reported(name, kind == "gauge"));
        }
        is_wanted && !line.starts_with('#')
    });
    let mut all = Vec::from_iter(samples.filter_map(metric));
    all.sort_by_key(|it| it.name.starts_with(POLICY_COUNTERS));
    all.truncate(METRICS_MAX);
    all
}

/// Parses a line such as `name{label="text"} 1`.
fn metric(line: &str) -> Option<Metric> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, mut rest) = series.split_once('{').unwrap_or((series, ""));
    let mut labels = BTreeMap::new();
    while let Some((label, quoted)) = rest.split_once('=') {
        // The escapes of this format are a subset of those of JSON.
        let mut texts = serde_json::Deserializer::from_str(quoted).into_iter();
        labels.insert(label.to_owned(), texts.next()?.ok()?);
        rest = quoted.get(texts.byte_offset() + 1..)?;
    }
    Some(Metric {
        name: name.to_owned(),
        labels,
        value: value.parse().ok().filter(|value: &f64| value.is_finite())?,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn quantiles_are_within_a_quarter_of_the_true_values() {
        let mut figures = Figures::default();
        for millis in (1..=1000).rev() {
            let bucket = trace::latency_bucket(Duration::from_millis(millis));
            let latencies = vec![(bucket.try_into().unwrap(), 1)];
            figures.add(&Figures {
                count: 1,
                errors: millis % 2,
                latencies,
            });
        }

        for share in [0.01, 0.5, 0.95, 1.0] {
            let ratio = figures.quantile_ms(share).unwrap() / (share * 1000.0);
            assert!((0.8..1.25).contains(&ratio), "{share}: {ratio}");
        }
        assert!((figures.slower_than(300.0) - 700.0).abs() < 2.0);
        assert_eq!(figures.error_ratio(), 0.5);
        assert_eq!(Figures::default().quantile_ms(0.5), None);
    }

    #[test]
    fn only_gauges_are_read_and_labels_keep_their_text() {
        let text = "# TYPE a counter\na 1\n# HELP b B.\n# TYPE b gauge\nb{x=\"1 \\\"=,\",y=\"}\"} 2.5\nb NaN\n";
        let labels = [("x", "1 \"=,"), ("y", "}")].map(|(name, text)| (name.into(), text.into()));
        let (name, labels) = ("b".to_owned(), labels.into());
        assert_eq!(
            metrics(text),
            [Metric {
                name,
                labels,
                value: 2.5
            }]
        );
    }
}
