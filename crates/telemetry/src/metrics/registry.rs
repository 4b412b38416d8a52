//! Registers metrics, and writes them as text.

use std::sync::{Mutex, PoisonError};

use prometheus::{
    Error, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, TextEncoder,
    core::Collector,
    proto::{MetricFamily, MetricType},
};

use super::process::{CPU_SECONDS, Process};

/// Content type of the text from [`Registry::render`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";

/// Registers metrics, and writes them as text.
///
/// Registering only fails if the name is invalid or already used. That is a programming error,
/// which shows when the program starts.
pub struct Registry {
    collectors: Collectors,
    process: Process,
    /// Functions that write metrics of their own, in the order in which they were added.
    writers: Mutex<Vec<Writer>>,
}

#[derive(Default)]
pub(super) struct Collectors {
    registry: prometheus::Registry,
    /// The same collectors, which `registry` gathers only all together.
    list: Mutex<Vec<Listed>>,
}

/// A collector, after its name and whether it is a gauge.
type Listed = (String, bool, Box<dyn Collector>);

impl Collectors {
    pub(super) fn register<C: Collector + Clone + 'static>(
        &self,
        collector: C,
    ) -> Result<C, Error> {
        self.registry.register(Box::new(collector.clone()))?;
        let mut list = self.list.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(family) = collector.collect().first() {
            let is_gauge = family.get_field_type() == MetricType::GAUGE;
            list.push((
                family.name().to_owned(),
                is_gauge,
                Box::new(collector.clone()),
            ));
        }
        Ok(collector)
    }
}

/// Appends metrics in Prometheus's text format.
type Writer = Box<dyn Fn(&mut String) + Send + Sync>;

impl Registry {
    /// Creates a registry with the metrics of the process.
    pub fn new() -> Result<Self, Error> {
        let collectors = Collectors::default();
        let process = Process::register(&collectors)?;
        Ok(Self {
            collectors,
            process,
            writers: Mutex::default(),
        })
    }

    /// Adds a function that writes metrics of its own at each scrape, in Prometheus's text format.
    /// Their names must differ from all others.
    pub fn add_writer(&self, writer: impl Fn(&mut String) + Send + Sync + 'static) {
        let mut writers = self.writers.lock().unwrap_or_else(PoisonError::into_inner);
        writers.push(Box::new(writer));
    }

    fn register<C: Collector + Clone + 'static>(&self, collector: C) -> Result<C, Error> {
        self.collectors.register(collector)
    }

    /// Registers a counter.
    pub fn counter(&self, name: &str, help: &str) -> Result<IntCounter, Error> {
        self.register(IntCounter::new(name, help)?)
    }

    /// Registers a counter for each combination of label values.
    pub fn counters(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
    ) -> Result<IntCounterVec, Error> {
        self.register(IntCounterVec::new(Opts::new(name, help), labels)?)
    }

    /// Registers a gauge.
    pub fn gauge(&self, name: &str, help: &str) -> Result<IntGauge, Error> {
        self.register(IntGauge::new(name, help)?)
    }

    /// Registers a gauge for each combination of label values.
    pub fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec, Error> {
        self.register(IntGaugeVec::new(Opts::new(name, help), labels)?)
    }

    /// Registers a histogram with these buckets.
    pub fn histogram(&self, name: &str, help: &str, buckets: Buckets) -> Result<Histogram, Error> {
        self.register(Histogram::with_opts(buckets.options(name, help)?)?)
    }

    /// Registers a histogram for each combination of label values.
    pub fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: Buckets,
    ) -> Result<HistogramVec, Error> {
        self.register(HistogramVec::new(buckets.options(name, help)?, labels)?)
    }

    /// Writes all metrics in Prometheus's text format. The metrics of the process are read at this
    /// moment.
    pub fn render(&self) -> Result<String, Error> {
        self.process.refresh();
        self.write(&self.collectors.registry.gather())
    }

    /// Like [`render`](Self::render), and much cheaper for a few metrics. `is_wanted` gets the name of each
    /// registered metric, and whether it is a gauge. All metrics of the writers follow.
    #[doc(hidden)]
    pub fn render_some(&self, is_wanted: impl Fn(&str, bool) -> bool) -> Result<String, Error> {
        if is_wanted(CPU_SECONDS, false) {
            self.process.refresh();
        }

        let list = self
            .collectors
            .list
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let wanted = list
            .iter()
            .filter(|(name, is_gauge, _)| is_wanted(name, *is_gauge));
        let families = wanted.flat_map(|(_, _, collector)| collector.collect());
        let families = Vec::from_iter(families.filter(|it| !it.get_metric().is_empty()));
        drop(list);
        self.write(&families)
    }

    fn write(&self, families: &[MetricFamily]) -> Result<String, Error> {
        let mut text = TextEncoder::new().encode_to_string(families)?;
        let writers = self.writers.lock().unwrap_or_else(PoisonError::into_inner);
        writers.iter().for_each(|write| write(&mut text));
        Ok(text)
    }
}

/// Upper bounds of a histogram's buckets. Each one is twice the previous one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Buckets {
    /// The first upper bound.
    pub start: f64,
    /// Number of bounds.
    pub count: usize,
}

impl Buckets {
    /// `count` bounds, starting with `start`.
    pub const fn doubling(start: f64, count: usize) -> Self {
        Self { start, count }
    }

    fn options(self, name: &str, help: &str) -> Result<HistogramOpts, Error> {
        let bounds = prometheus::exponential_buckets(self.start, 2.0, self.count)?;
        Ok(HistogramOpts::new(name, help).buckets(bounds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_written_in_prometheus_format() {
        let registry = Registry::new().unwrap();
        registry.gauge("etcd_a", "A.").unwrap().set(2_147_483_648);

        let counters = registry
            .counters("etcd_b_total", "B.", &["z", "a"])
            .unwrap();
        counters.with_label_values(&["1", "2"]).inc();

        let buckets = Buckets::doubling(0.001, 2);
        registry
            .histogram("etcd_c", "C.", buckets)
            .unwrap()
            .observe(0.0015);
        registry.add_writer(|text| text.push_str("etcd_d 7\n"));

        let text = registry.render().unwrap();
        for line in [
            "etcd_d 7",
            "# HELP etcd_a A.",
            "# TYPE etcd_a gauge",
            "etcd_a 2147483648",
            r#"etcd_b_total{a="2",z="1"} 1"#,
            r#"etcd_c_bucket{le="0.001"} 0"#,
            r#"etcd_c_bucket{le="0.002"} 1"#,
            r#"etcd_c_bucket{le="+Inf"} 1"#,
            "etcd_c_count 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }

    #[test]
    fn duplicate_names_are_rejected() {
        let registry = Registry::new().unwrap();
        registry.gauge("etcd_a", "A.").unwrap();
        assert!(registry.gauge("etcd_a", "A.").is_err());
    }
}
