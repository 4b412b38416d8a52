//! Ranks the causes of each fault of a scenario.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use catena_collector::alerts::rank::{Measure, Node, rank};
use serde::Deserialize;

use super::metrics::{Metrics, number, rows};

/// The ranking of one fault.
pub(crate) struct Outcome {
    /// The scenario and the directory of the fault.
    pub(crate) fault: String,
    pub(crate) metric: String,
    /// The place of the true cause, from 1.
    pub(crate) place: Option<usize>,
}

#[derive(Deserialize)]
struct Label {
    target: Target,
    root_cause: RootCause,
}

#[derive(Deserialize)]
struct Target {
    node: String,
    metric: String,
    timestamp: f64,
}

#[derive(Deserialize)]
struct RootCause {
    node: String,
}

/// Measures a scenario, or all scenarios in a directory.
pub(crate) fn measure(dir: &Path) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for dir in [vec![dir.to_owned()], children(dir)?].concat() {
        if !dir.join("graph.csv").is_file() {
            continue;
        }
        let scenario = Scenario::read(&dir)?;
        let parts = ["train", "test"].map(|part| dir.join(part));
        for part in parts.iter().filter(|part| part.is_dir()) {
            for fault in children(part)? {
                let name = fault.strip_prefix(dir.parent().unwrap_or(&dir))?.display();
                let outcome = scenario.rank(&fault, name.to_string());
                outcomes.push(outcome.with_context(|| fault.display().to_string())?);
            }
        }
    }
    Ok(outcomes)
}

/// The directories in a directory, sorted.
fn children(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = dir.read_dir();
    let entries = entries.with_context(|| format!("cannot read {}", dir.display()))?;
    let paths = entries.flatten().map(|entry| entry.path());
    let mut paths: Vec<_> = paths.filter(|path| path.is_dir()).collect();
    paths.sort();
    Ok(paths)
}

struct Scenario {
    names: Vec<String>,
    /// Without recent periods.
    nodes: Vec<Node>,
}

impl Scenario {
    fn read(dir: &Path) -> Result<Self> {
        let graph = rows(&dir.join("graph.csv"))?;
        let normal = Metrics::read(&dir.join("noissue/metrics.csv"))?;
        let names = graph[0][1..].to_vec();
        let node = |name: &String| {
            let row = graph[1..].iter().find(|row| row[0] == *name);
            let calls = |at: &usize| row.and_then(|it| number(&it[at + 1])) > Some(0.0);
            Node {
                callees: (0..names.len()).filter(calls).collect(),
                normal: normal.samples(name),
                ..Node::default()
            }
        };
        let nodes = names.iter().map(node).collect();
        Ok(Self { names, nodes })
    }

    fn rank(&self, dir: &Path, fault: String) -> Result<Outcome> {
        let label = catena_text::read_file(dir.join("target.json")).context("target.json")?;
        let Label { target, root_cause } = serde_json::from_str(&label)?;
        let measure = match &*target.metric.to_lowercase() {
            "latency" => Measure::Latency,
            "availability" => Measure::Errors,
            other => bail!("the metric {other} is neither latency nor availability"),
        };

        let metrics = Metrics::read(&dir.join("metrics.csv"))?;
        // The first period shows the level before the fault, if it has ended before the violation.
        let has_ended = |end: &f64| *end <= target.timestamp;
        let before = usize::from(metrics.times.get(1).is_some_and(has_ended));
        let mut nodes = self.nodes.clone();
        for (node, name) in nodes.iter_mut().zip(&self.names) {
            node.recent = metrics.samples(name);
            node.normal.extend(node.recent.drain(..before));
        }

        let at = self.names.iter().position(|name| *name == target.node);
        let at = at.context("the target is not in graph.csv")?;
        let is_cause = |(at, _): &(usize, f64)| self.names[*at] == root_cause.node;
        let place = rank(&nodes, at, measure).iter().position(is_cause);
        Ok(Outcome {
            fault,
            metric: target.metric,
            place: place.map(|at| at + 1),
        })
    }
}
