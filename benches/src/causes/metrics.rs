//! The CSV files of a scenario.

use std::{collections::HashMap, path::Path};

use anyhow::{Context, Result, ensure};
use catena_collector::alerts::rank::Sample;

/// A `metrics.csv`: three rows name the node, the metric and the statistic of each column.
pub(super) struct Metrics {
    /// The start of each period, in seconds since 1970.
    pub(super) times: Vec<f64>,
    nodes: HashMap<String, Vec<Sample>>,
}

impl Metrics {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let rows = rows(path)?;
        ensure!(rows.len() > 3, "{} has no figures", path.display());

        let (head, rows) = rows.split_at(3);
        let rows: Vec<_> = rows.iter().filter(|it| number(&it[0]).is_some()).collect();
        let mut nodes = HashMap::new();
        for column in 1..head[0].len() {
            let samples = nodes.entry(head[0][column].clone());
            let samples = samples.or_insert_with(|| vec![Sample::default(); rows.len()]);
            let name = format!("{} {}", head[1][column], head[2][column]).to_lowercase();
            for (sample, row) in samples.iter_mut().zip(&rows) {
                let value = number(&row[column]);
                match &*name {
                    "requests sum" => sample.count = value.unwrap_or(0.0),
                    "latency average" => sample.latency = value,
                    "availability average" => sample.errors = value.map(|it| 1.0 - it / 100.0),
                    _ => {}
                }
            }
        }

        let times = rows.iter().filter_map(|row| number(&row[0])).collect();
        Ok(Self { times, nodes })
    }

    /// A sample for each period, without values if the node has no column.
    pub(super) fn samples(&self, node: &str) -> Vec<Sample> {
        let missing = || vec![Sample::default(); self.times.len()];
        self.nodes.get(node).cloned().unwrap_or_else(missing)
    }
}

pub(super) fn number(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|it: &f64| it.is_finite())
}

/// The cells of a file without quoted commas. All rows have the same length.
pub(super) fn rows(path: &Path) -> Result<Vec<Vec<String>>> {
    let text = catena_text::read_file(path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    let cell = |text: &str| text.trim_matches('"').to_owned();
    let lines = text.lines().filter(|line| !line.is_empty());
    let rows: Vec<Vec<_>> = lines.map(|it| it.split(',').map(cell).collect()).collect();
    ensure!(
        !rows.is_empty() && rows.iter().all(|row| row.len() == rows[0].len()),
        "{} is empty, or its rows differ in length",
        path.display()
    );
    Ok(rows)
}
