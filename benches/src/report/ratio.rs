//! Ratios between systems, computed per round.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{benchmark::Measurement, load::Op, system::System};

/// A metric that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    /// Responses per second.
    Throughput,
    /// Median latency.
    P50,
    /// 99th percentile of the latency.
    P99,
    /// 99.9th percentile of the latency.
    P999,
    /// CPU time of all servers per response.
    Cpu,
    /// Resident memory of all servers.
    Rss,
}

impl Metric {
    /// All metrics, in the order of the tables.
    pub(crate) const ALL: [Metric; 6] = [
        Metric::Throughput,
        Metric::P50,
        Metric::P99,
        Metric::P999,
        Metric::Cpu,
        Metric::Rss,
    ];

    /// The title of its column.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Metric::Throughput => "throughput",
            Metric::P50 => "p50",
            Metric::P99 => "p99",
            Metric::P999 => "p99.9",
            Metric::Cpu => "CPU",
            Metric::Rss => "RSS",
        }
    }

    /// The value of the metric.
    pub(crate) fn of(self, figures: &Measurement) -> f64 {
        match self {
            Metric::Throughput => figures.answered_per_sec,
            Metric::P50 => figures.p50_us,
            Metric::P99 => figures.p99_us,
            Metric::P999 => figures.p999_us,
            Metric::Cpu => figures.server_cpu_us,
            Metric::Rss => figures.rss_bytes as f64,
        }
    }

    /// The better of two values.
    fn better(self, a: f64, b: f64) -> f64 {
        match self {
            Metric::Throughput => a.max(b),
            Metric::P50 | Metric::P99 | Metric::P999 | Metric::Cpu | Metric::Rss => a.min(b),
        }
    }
}

/// A row of a table: everything that identifies a benchmark, except the system.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Row {
    /// Number of servers.
    pub(crate) members: usize,
    /// The operation.
    pub(crate) op: Op,
    /// Number of concurrent clients.
    pub(crate) clients: usize,
    /// The offered load in requests per second, or `None` for a closed loop.
    pub(crate) offered_per_sec: Option<f64>,
}

impl Row {
    /// The row to which a result belongs.
    pub(crate) fn of(figures: &Measurement) -> Self {
        Self {
            members: figures.members,
            op: figures.op,
            clients: figures.clients,
            offered_per_sec: figures.offered_per_sec,
        }
    }
}

/// The median and the range of several rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Spread {
    /// The median; of an even number of values, the mean of the two in the middle.
    pub(crate) median: f64,
    /// The lowest value.
    pub(crate) low: f64,
    /// The highest value.
    pub(crate) high: f64,
}

impl Spread {
    /// Computes the median and range; `None` without values.
    pub(crate) fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let upper = values.get(values.len() / 2)?;
        Some(Self {
            median: (values[(values.len() - 1) / 2] + upper) / 2.0,
            low: *values.first()?,
            high: *values.last()?,
        })
    }

    /// All three values, as multiples of `base`.
    pub(crate) fn relative_to(self, base: f64) -> Self {
        Self {
            median: self.median / base,
            low: self.low / base,
            high: self.high / base,
        }
    }
}

/// The median and, in parentheses, the lowest and highest value. The default precision is 2.
impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { median, low, high } = self;
        let digits = f.precision().unwrap_or(2);
        write!(f, "{median:.digits$} ({low:.digits$}–{high:.digits$})")
    }
}

/// The results of one system for a row, by round.
pub(crate) fn rounds(all: &[Measurement], system: System, line: Row) -> Vec<&Measurement> {
    all.iter()
        .filter(|figures| figures.system == system && Row::of(figures) == line)
        .collect()
}

/// The median and range of a metric over all rounds.
pub(crate) fn spread(
    all: &[Measurement],
    system: System,
    line: Row,
    metric: Metric,
) -> Option<Spread> {
    let rounds = rounds(all, system, line);
    Spread::of(rounds.iter().map(|figures| metric.of(figures)).collect())
}

/// The ratio of Catena's metric to the best of the other systems. It is computed per round, because
/// external influences on the machine affect a whole round.
pub(crate) fn ratio(
    all: &[Measurement],
    against: &[System],
    line: Row,
    metric: Metric,
) -> Option<Spread> {
    let catena = rounds(all, System::Catena, line);
    let others: Vec<_> = against
        .iter()
        .map(|system| rounds(all, *system, line))
        .collect();
    let in_round = |(round, figures): (usize, &&Measurement)| {
        let figures_of_others = others.iter().filter_map(|rounds| rounds.get(round));
        let best = figures_of_others
            .map(|figures| metric.of(figures))
            .reduce(|a, b| metric.better(a, b))?;
        Some(metric.of(figures) / best)
    };
    Spread::of(catena.iter().enumerate().filter_map(in_round).collect())
}

/// The throughput of the faster etcd with one member and 64 clients. It is that of the first round,
/// so that all rounds of an open loop offer the same load.
pub(crate) fn best_throughput(all: &[Measurement], op: Op) -> Option<f64> {
    let line = Row {
        members: 1,
        op,
        clients: 64,
        offered_per_sec: None,
    };
    let first = |system| Some(rounds(all, system, line).first()?.answered_per_sec);
    System::PEERS.into_iter().filter_map(first).reduce(f64::max)
}

/// All measured rows, in the order of their first measurement.
pub(crate) fn rows(all: &[Measurement]) -> Vec<Row> {
    let mut rows = Vec::new();
    for line in all.iter().map(Row::of) {
        if !rows.contains(&line) {
            rows.push(line);
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::figures;

    #[test]
    fn each_round_is_compared_with_its_best_competitor() {
        let all = [
            figures(System::Catena, 300.0, 10.0),
            figures(System::Etcd37, 100.0, 40.0),
            figures(System::Etcd35, 150.0, 50.0),
            figures(System::Etcd37, 200.0, 30.0),
            figures(System::Etcd35, 150.0, 20.0),
            figures(System::Catena, 300.0, 10.0),
        ];
        let against = [System::Etcd37, System::Etcd35];
        let line = Row::of(&all[0]);
        let ratio = |metric| ratio(&all, &against, line, metric).unwrap();
        let spread = |median, low, high| Spread { median, low, high };
        assert_eq!(ratio(Metric::Throughput), spread(1.75, 1.5, 2.0));
        assert_eq!(ratio(Metric::Cpu), spread(0.375, 0.25, 0.5));
    }

    #[test]
    fn spread_of_no_values_is_none() {
        assert_eq!(Spread::of(Vec::new()), None);
    }
}
