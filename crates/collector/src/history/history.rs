//! [`History`]: the buckets in memory.

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use catena_data::millis;
use catena_exporter::{Instance, Metric, Report, Series, SeriesKey};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Bucket, LineKey, Source, bucket::SERIES_MAX, lines::LINES_MAX, versions::Versions};
use crate::directory::Directory;

/// The length of a coarse bucket, and how long both kinds are kept, in fine buckets.
const COARSE: i64 = 30;
const FINE_KEPT: i64 = 360;
const COARSE_KEPT: i64 = 96 * COARSE;
const LINES_KEPT: i64 = 288 * COARSE;

/// The most figures in all fine buckets together. In a large system, the oldest buckets go earlier.
const FINE_FIGURES_MAX: usize = 500_000;

/// The most processes whose last report is kept.
const PROCESSES_MAX: usize = 5000;

/// If the clock is set back by fewer buckets, the history waits for it.
const CLOCK_STEP: i64 = 12;

/// The longest name in a series.
pub(super) const NAME_BYTES_MAX: usize = 512;

/// The last report of a process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProcessReport {
    /// When it has arrived, in milliseconds since 1970.
    pub received_ms: i64,
    /// The services of the process.
    pub instances: Vec<Instance>,
    /// Its gauges, and its CPU time.
    pub metrics: Vec<Metric>,
    /// The address or the name of its machine; empty if it is unknown.
    #[serde(default)]
    pub machine: String,
    /// Whether it has shut down in order.
    #[serde(default)]
    pub has_stopped: bool,
}

/// The figures of the last hours. Clones share them.
#[derive(Clone)]
pub(crate) struct History {
    resolution: Duration,
    state: Arc<Mutex<State>>,
    /// The registered instances that the figures are about.
    pub(crate) directory: Directory,
}

#[derive(Default)]
struct State {
    /// The names of the series, so that buckets share them.
    keys: HashSet<Arc<SeriesKey>>,
    line_keys: HashSet<Arc<LineKey>>,
    versions: Versions,
    fine: VecDeque<Arc<Bucket>>,
    coarse: VecDeque<Arc<Bucket>>,
    /// The coarse buckets of earlier runs and of other instances, by their rows.
    stored: BTreeMap<i64, Arc<Bucket>>,
    /// How often `stored` has gained figures.
    restorations: u64,
    /// When a process has last reported.
    reported_ms: i64,
    /// By the service and id of their first instance.
    processes: BTreeMap<(String, String), Arc<ProcessReport>>,
}

impl History {
    pub(crate) fn new(resolution: Duration) -> Self {
        let (state, directory) = Default::default();
        Self {
            resolution,
            state,
            directory,
        }
    }

    /// The length of a fine bucket.
    pub(crate) fn resolution(&self) -> Duration {
        self.resolution
    }

    /// How long figures are kept.
    pub(crate) fn retention_ms(&self) -> i64 {
        COARSE_KEPT * millis(self.resolution)
    }

    /// How long the lines for charts are kept.
    pub(crate) fn lines_retention_ms(&self) -> i64 {
        LINES_KEPT * millis(self.resolution)
    }

    /// Sets the versions for the figures that arrive from now on.
    pub(crate) fn add_versions(&self, instances: &[Instance], source: Source, now_ms: i64) {
        let versions = &mut self.state.lock().versions;
        versions.add(instances, source, now_ms, millis(self.resolution));
    }

    /// How often processes should report.
    pub(crate) fn report_interval(&self) -> Duration {
        (self.resolution / 5).max(Duration::from_millis(100))
    }

    /// Whether a time comes from a clock that has since been set far back.
    pub(crate) fn is_in_future(&self, time_ms: i64, now_ms: i64) -> bool {
        time_ms > now_ms + CLOCK_STEP * millis(self.resolution)
    }

    /// Adds a report that has arrived at `now_ms`.
    pub(crate) fn add(&self, report: Report, now_ms: i64) {
        let (state, length) = (&mut *self.state.lock(), millis(self.resolution));
        if state
            .fine
            .back()
            .is_some_and(|last| self.is_in_future(last.start_ms, now_ms))
        {
            state.fine.retain(|bucket| bucket.start_ms <= now_ms);
            state.coarse.retain(|bucket| bucket.start_ms <= now_ms);
            state.processes.clear();
        }

        // Processes report all the time, so they have been sending their figures to another collector.
        let is_resumed = !report.instances.is_empty() && now_ms - state.reported_ms > length;
        if !report.instances.is_empty() {
            state.reported_ms = now_ms;
        }
        let is_new = advance(&mut state.fine, now_ms, length);
        if is_new
            && is_resumed
            && let Some(bucket) = state.fine.back_mut()
        {
            // The report has the figures since the one before it.
            Arc::make_mut(bucket).start_ms = now_ms - millis(self.report_interval());
        }
        advance(&mut state.coarse, now_ms, COARSE * length);
        if is_new {
            state.trim(now_ms, length);
        }

        state
            .versions
            .add(&report.instances, Source::Report, now_ms, length);
        state.add_lines(&report.series, now_ms);

        for (key, figures) in report.series {
            if has_long_name(&key) {
                continue;
            }

            let key = state
                .keys
                .get(&key)
                .cloned()
                .unwrap_or_else(|| Arc::new(key));
            if state.keys.len() < 2 * SERIES_MAX {
                state.keys.insert(key.clone());
            }

            for bucket in [state.fine.back_mut(), state.coarse.back_mut()]
                .into_iter()
                .flatten()
            {
                Arc::make_mut(bucket).add(&key, &figures);
            }
        }

        if let Some(name) = process_name(&report.instances, &report.metrics)
            && (state.processes.len() < PROCESSES_MAX || state.processes.contains_key(&name))
        {
            let process = ProcessReport {
                received_ms: now_ms,
                instances: report.instances,
                metrics: report.metrics,
                machine: report.machine,
                has_stopped: report.is_last,
            };
            state.processes.insert(name, Arc::new(process));
        }
    }

    /// The fine buckets, the oldest first. The last one may not have ended. A period without reports
    /// has no bucket.
    pub(crate) fn fine(&self) -> Vec<Arc<Bucket>> {
        self.state.lock().fine.iter().cloned().collect()
    }

    /// The coarse buckets of this run, the oldest first.
    pub(super) fn coarse(&self) -> Vec<Arc<Bucket>> {
        self.state.lock().coarse.iter().cloned().collect()
    }

    /// Adds or replaces a bucket from the file.
    pub(super) fn restore(&self, row: i64, bucket: Bucket) {
        let (mut state, end_ms) = (self.state.lock(), bucket.end_ms);
        let old = state.stored.insert(row, Arc::new(bucket));
        state.restorations += u64::from(old.is_none_or(|old| old.end_ms != end_ms));
    }

    /// A number that changes when figures from the file are added.
    pub(crate) fn restorations(&self) -> u64 {
        self.state.lock().restorations
    }

    /// All buckets that have ended by `end_ms`, as fine as they are kept, in the order of their
    /// ends. Together, they have each report once.
    pub(crate) fn until(&self, end_ms: i64) -> Vec<Arc<Bucket>> {
        let state = self.state.lock();
        let first_fine = state.fine.front().map_or(i64::MAX, |it| it.start_ms);
        let coarse = state.coarse.iter().filter(|it| it.start_ms < first_fine);
        let covered = coarse.clone().next_back().map_or(0, |it| it.end_ms);
        let fine = state.fine.iter().filter(|it| it.start_ms >= covered);
        let own = coarse.chain(fine).filter(|it| it.end_ms <= end_ms);
        let stored = state
            .stored
            .values()
            .filter(|bucket| !self.is_in_future(bucket.start_ms, end_ms));
        let mut all: Vec<_> = stored.chain(own).cloned().collect();
        all.sort_by_key(|it| it.end_ms);
        all
    }

    /// The buckets that overlap the time from `since_ms` on. Together, they have each report once.
    pub(crate) fn since(&self, since_ms: i64) -> Vec<Arc<Bucket>> {
        let (state, length) = (self.state.lock(), millis(self.resolution));
        // Older buckets have only lines.
        let last_ms = state.fine.back().map_or(i64::MIN, |it| it.end_ms);
        let since_ms = since_ms.max(last_ms.saturating_sub(COARSE_KEPT * length));
        let start = |buckets: &VecDeque<Arc<Bucket>>| buckets.front().map(|it| it.start_ms);

        // Long periods use the coarse buckets, which are fewer.
        let is_short = state
            .fine
            .back()
            .is_some_and(|last| last.end_ms - since_ms <= 4 * COARSE * length);
        let is_covered = start(&state.fine) <= start(&state.coarse).max(Some(since_ms));
        let own = if is_short && is_covered {
            &state.fine
        } else {
            &state.coarse
        };

        let own = own.iter().filter(|it| it.end_ms > since_ms);
        // A long bucket of another instance would extend the period into a time for which the
        // buckets of this one are left out.
        let first_ms = own.clone().next().map(|it| it.start_ms);
        let first_ms = first_ms.filter(|it| *it <= since_ms).unwrap_or(i64::MIN);
        let stored = state.stored.values();
        let stored = stored.filter(|it| it.end_ms > since_ms && it.start_ms >= first_ms);
        stored.chain(own).cloned().collect()
    }

    /// The sum of the buckets from `since_ms` until `now_ms`. Its period begins with its first bucket.
    pub(crate) fn sum(&self, since_ms: i64, now_ms: i64) -> Bucket {
        let mut sum = Bucket {
            start_ms: now_ms,
            end_ms: now_ms,
            ..Bucket::default()
        };
        for bucket in self.since(since_ms) {
            sum.start_ms = sum.start_ms.min(bucket.start_ms);
            bucket.series.iter().for_each(|(key, it)| sum.add(key, it));
        }
        sum
    }

    /// The last reports of the processes that still send reports.
    pub(crate) fn processes(&self, now_ms: i64) -> Vec<Arc<ProcessReport>> {
        let mut processes = self.recent_reports(now_ms);
        processes.retain(|it| !it.has_stopped);
        processes
    }

    /// Like [`processes`](Self::processes), and also those that have just shut down.
    pub(crate) fn recent_reports(&self, now_ms: i64) -> Vec<Arc<ProcessReport>> {
        let oldest = now_ms - (5 * millis(self.report_interval())).max(3000);
        let state = self.state.lock();
        let processes = state.processes.values();
        processes
            .filter(|process| {
                process.received_ms >= oldest && !self.is_in_future(process.received_ms, now_ms)
            })
            .cloned()
            .collect()
    }
}

fn has_long_name(key: &SeriesKey) -> bool {
    let names = [&key.service, &key.instance, &key.peer, &key.detail];
    names.iter().any(|name| name.len() > NAME_BYTES_MAX)
}

/// The service and id of the first instance. A process that runs only the collector reports no
/// instance, but the size of the store; its start time tells it from others.
fn process_name(instances: &[Instance], metrics: &[Metric]) -> Option<(String, String)> {
    if let Some(first) = instances.first() {
        return Some((first.service.clone(), first.id.clone()));
    }
    let is_start = |it: &&Metric| it.name == "process_start_time_seconds";
    let start = metrics.iter().find(is_start)?;
    Some((String::new(), start.value.to_string()))
}

/// Begins a bucket if the last one has ended, and returns whether it has. Buckets end at multiples of
/// their length. The first one begins with the first report, so that its rates are right.
fn advance(buckets: &mut VecDeque<Arc<Bucket>>, now_ms: i64, length: i64) -> bool {
    let has_ended = buckets.back().is_none_or(|last| now_ms >= last.end_ms);
    if has_ended {
        let start_ms = now_ms - now_ms % length;
        buckets.push_back(Arc::new(Bucket {
            start_ms: if buckets.is_empty() { now_ms } else { start_ms },
            end_ms: start_ms + length,
            ..Bucket::default()
        }));
    }
    has_ended
}

impl State {
    fn add_lines(&mut self, series: &[Series], now_ms: i64) {
        let mut share = |key: LineKey| {
            let key = self
                .line_keys
                .get(&key)
                .cloned()
                .unwrap_or_else(|| Arc::new(key));
            if self.line_keys.len() < 4 * LINES_MAX {
                self.line_keys.insert(key.clone());
            }
            key
        };

        let running = Vec::from_iter(self.versions.take_pending().into_iter().map(&mut share));
        let series = series.iter().filter(|(key, _)| !has_long_name(key));
        let lines =
            series.filter_map(|(key, it)| Some((share(LineKey::of(key, &self.versions)?), it)));
        let lines = Vec::from_iter(lines);
        for bucket in [self.fine.back_mut(), self.coarse.back_mut()]
            .into_iter()
            .flatten()
        {
            let own = &mut Arc::make_mut(bucket).lines;
            running.iter().for_each(|key| own.add_version(key, now_ms));
            lines.iter().for_each(|(key, it)| own.add(key, it));
        }
    }

    fn trim(&mut self, now_ms: i64, length: i64) {
        let size = |bucket: &Arc<Bucket>| bucket.series.len() + bucket.lines.len();
        let mut figures: usize = self.fine.iter().map(size).sum();
        while let Some(oldest) = self.fine.front()
            && (oldest.end_ms < now_ms - FINE_KEPT * length || figures > FINE_FIGURES_MAX)
        {
            figures -= size(oldest);
            self.fine.pop_front();
        }

        let is_kept = |bucket: &Arc<Bucket>| bucket.end_ms >= now_ms - LINES_KEPT * length;
        self.coarse.retain(is_kept);
        self.stored.retain(|_, bucket| is_kept(bucket));

        for bucket in self.coarse.iter_mut().chain(self.stored.values_mut()) {
            if bucket.end_ms < now_ms - COARSE_KEPT * length && !bucket.series.is_empty() {
                Arc::make_mut(bucket).series = HashMap::new();
            }
        }

        self.keys.retain(|key| Arc::strong_count(key) > 1);
        self.line_keys.retain(|key| Arc::strong_count(key) > 1);
        self.versions.trim(now_ms);
        self.processes
            .retain(|_, it| it.received_ms >= now_ms - COARSE * length);
    }
}

#[cfg(test)]
mod tests {
    use catena_exporter::{Figures, Kind};

    use super::*;

    #[test]
    fn gauges_of_a_process_without_instances_are_kept() {
        let history = History::new(Duration::from_secs(10));
        let metrics = vec![Metric {
            name: "process_start_time_seconds".to_owned(),
            ..Metric::default()
        }];
        let report = Report {
            metrics: metrics.clone(),
            ..Report::default()
        };
        history.add(report, 1000);
        assert_eq!(history.processes(1000)[0].metrics, metrics);
    }

    #[test]
    fn short_and_long_periods_have_the_same_rate_and_old_figures_go() {
        let history = History::new(Duration::from_secs(10));
        let key = SeriesKey {
            service: "a".to_owned(),
            instance: "1".to_owned(),
            kind: Kind::Request,
            peer: String::new(),
            detail: "GET /".to_owned(),
        };

        let figures = Figures {
            count: 6,
            ..Figures::default()
        };

        let (start_ms, end_ms) = (1_234_000, 1_234_000 + 10 * 3_600_000);
        for now_ms in (start_ms..end_ms).step_by(2000) {
            let series = vec![(key.clone(), figures.clone())];
            history.add(
                Report {
                    series,
                    ..Report::default()
                },
                now_ms,
            );
        }

        let of_standby = Bucket {
            start_ms: end_ms - 240_000,
            end_ms,
            ..Bucket::default()
        };
        history.restore(1, of_standby);

        for (minutes, longest) in [(1, 70), (15, 910), (60, 3900), (6000, 8 * 3600 + 310)] {
            let sum = history.sum(end_ms - minutes * 60_000, end_ms);
            assert!(
                sum.seconds() <= f64::from(longest),
                "{minutes}: {}",
                sum.seconds()
            );
            assert_eq!(
                sum.series[&key].count as f64 / sum.seconds(),
                3.0,
                "{minutes}"
            );
        }
    }
}
