//! [`Bucket`]: the figures of a period.

use std::{collections::HashMap, sync::Arc};

use catena_exporter::{Figures, SeriesKey};

use super::lines::Lines;

/// The most series in a bucket. Further series are not kept.
pub(super) const SERIES_MAX: usize = 20_000;

/// The figures of a period. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) start_ms: i64,
    pub(crate) end_ms: i64,
    pub(crate) series: HashMap<Arc<SeriesKey>, Figures>,
    pub(crate) lines: Lines,
}

impl Bucket {
    pub(crate) fn add(&mut self, key: &Arc<SeriesKey>, figures: &Figures) {
        if self.series.len() < SERIES_MAX || self.series.contains_key(key) {
            self.series.entry(key.clone()).or_default().add(figures);
        }
    }

    /// The time that buckets cover, in the order of their starts. Those of several collectors can overlap, or
    /// leave gaps.
    pub(crate) fn covered_seconds(buckets: &[Arc<Self>]) -> f64 {
        let (mut covered_ms, mut end_ms) = (0, i64::MIN);
        for bucket in buckets {
            covered_ms += (bucket.end_ms - bucket.start_ms.max(end_ms)).max(0);
            end_ms = end_ms.max(bucket.end_ms);
        }
        covered_ms.max(1) as f64 / 1000.0
    }

    /// The length of the period.
    pub(crate) fn seconds(&self) -> f64 {
        (self.end_ms - self.start_ms).max(1) as f64 / 1000.0
    }
}
