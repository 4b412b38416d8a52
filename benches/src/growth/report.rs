//! The growth report. It combines the results of separate runs: a new run of a system and dimension
//! replaces the previous one.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::Growth;
use crate::{machine::Machine, report::Spread, system::System};

/// File name of the report, without extension.
const NAME: &str = "growth";

/// A goal for one of Catena's figures.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Goal {
    /// The value must not exceed this.
    AtMost(f64),
    /// The value must reach this.
    AtLeast(f64),
}

/// One measured figure.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Figure {
    /// What was measured.
    pub(crate) what: String,
    /// The unit.
    pub(crate) unit: String,
    /// The median, lowest and highest of all rounds.
    pub(crate) value: Spread,
    /// The goal for Catena, if there is one.
    pub(crate) goal: Option<Goal>,
}

/// The results of one dimension on one system.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The dimension.
    pub(crate) growth: Growth,
    /// The system under test.
    #[serde(rename = "subject")]
    pub(crate) system: System,
    /// The machine.
    pub(crate) machine: Machine,
    /// Whether small amounts were used.
    pub(crate) short: bool,
    /// Duration of the run.
    pub(crate) minutes: f64,
    /// The results.
    pub(crate) figures: Vec<Figure>,
    /// Notes for readers.
    pub(crate) remarks: Vec<String>,
}

/// The latest run of each dimension and system.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    runs: Vec<Run>,
}

impl Report {
    /// Reads the report in a directory; returns an empty one if there is none.
    pub(crate) fn read(dir: &Path) -> Result<Self> {
        let path = json(dir);
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        serde_json::from_str(&text).with_context(|| path.display().to_string())
    }

    /// Adds a run, which replaces an earlier one of the same dimension and system.
    pub(crate) fn take(&mut self, run: Run) {
        let about = |run: &Run| (run.growth, run.system);
        self.runs.retain(|earlier| about(earlier) != about(&run));
        self.runs.push(run);
        self.runs.sort_by_key(about);
    }

    /// Writes the report as JSON and as Markdown.
    pub(crate) fn write(&self, dir: &Path) -> Result<()> {
        fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        let text = serde_json::to_string_pretty(self)?;
        fs::write(json(dir), text + "\n")?;
        fs::write(dir.join(format!("{NAME}.md")), self.markdown())?;
        Ok(())
    }

    /// The report as Markdown, with one table per dimension.
    pub(crate) fn markdown(&self) -> String {
        let mut out = "# Growth\n\n\
            Values are the median (lowest–highest) of several rounds where a range is given. Goals apply to Catena. Unless stated otherwise: \
            256-byte values, one member, and 64 clients in a closed loop. Server CPU is per response. Only results in the same table are \
            comparable.\n"
            .to_owned();
        for growth in Growth::value_variants() {
            let of_growth = self.runs.iter().filter(|run| run.growth == *growth);
            let runs: Vec<_> = of_growth.collect();
            if !runs.is_empty() {
                out += &section(*growth, &runs);
            }
        }
        out
    }
}

fn json(dir: &Path) -> PathBuf {
    dir.join(format!("{NAME}.json"))
}

fn section(growth: Growth, runs: &[&Run]) -> String {
    let title = growth.to_possible_value().and_then(|value| {
        let help = value.get_help()?;
        Some(help.to_string())
    });
    let mut out = format!("\n## {}\n\n", title.unwrap_or_default());
    for run in runs {
        let (machine, short) = (&run.machine, if run.short { ", small amounts" } else { "" });
        out += &format!(
            "- {}{short}: commit {}, {} ({} cores, shared by servers and load generator), Linux {}, append + fdatasync {:.0} µs, {:.1} \
             minutes.\n",
            run.system.title(),
            machine.commit,
            machine.cpu,
            machine.cores,
            machine.kernel,
            machine.fdatasync_us,
            run.minutes,
        );

        for remark in &run.remarks {
            out += &format!("  - {remark}\n");
        }
    }

    let titles: Vec<_> = runs.iter().map(|run| run.system.title()).collect();
    out += &format!(
        "\n| figure | unit | goal | {} | ratio |\n| --- | --- | --- |{} --: |\n",
        titles.join(" | "),
        " --: |".repeat(runs.len())
    );

    let mut done: Vec<&str> = Vec::new();
    for figure in runs.iter().flat_map(|run| &run.figures) {
        if !done.contains(&figure.what.as_str()) {
            done.push(&figure.what);
            out += &line(figure, runs);
        }
    }
    out
}

/// One figure of all systems, and Catena's value divided by that of the latest etcd.
fn line(figure: &Figure, runs: &[&Run]) -> String {
    let find = |run: &&Run| {
        let found = run.figures.iter().find(|other| other.what == figure.what);
        found.map(|figure| figure.value)
    };
    let of = |system| {
        let run = runs.iter().find(|run| run.system == system);
        run.and_then(find)
    };
    let catena = of(System::Catena);
    let goal = figure.goal.map_or_else(String::new, |goal| {
        let missed = catena.is_some_and(|catena| !goal.is_met(catena.median));
        format!("{goal}{}", if missed { ", **missed**" } else { "" })
    });

    let values = runs
        .iter()
        .map(|run| find(run).map_or_else(String::new, shown));
    let values: Vec<_> = values.collect();

    let ratio = catena
        .zip(of(System::Etcd37))
        .filter(|(_, etcd)| etcd.median > 0.0);
    let ratio = ratio.map_or_else(String::new, |(catena, etcd)| {
        format!("{:.2}", catena.median / etcd.median)
    });
    format!(
        "| {} | {} | {goal} | {} | {ratio} |\n",
        figure.what,
        figure.unit,
        values.join(" | ")
    )
}

impl Goal {
    fn is_met(self, value: f64) -> bool {
        match self {
            Goal::AtMost(most) => value <= most,
            Goal::AtLeast(least) => value >= least,
        }
    }
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Goal::AtMost(most) => write!(f, "≤ {most}"),
            Goal::AtLeast(least) => write!(f, "≥ {least}"),
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} {}", self.what, shown(self.value), self.unit)?;
        match self.goal {
            Some(goal) => write!(f, " (goal {goal})"),
            None => Ok(()),
        }
    }
}

fn shown(spread: Spread) -> String {
    let Spread { median, low, high } = spread;
    if low == high {
        number(median)
    } else {
        format!("{} ({}–{})", number(median), number(low), number(high))
    }
}

/// Formats a value with three significant digits.
fn number(value: f64) -> String {
    let decimals = match value.abs() {
        0.0..10.0 => 2,
        10.0..100.0 => 1,
        _ => 0,
    };
    format!("{value:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(system: System, value: f64) -> Run {
        let figure = |what: &str, value, goal| Figure {
            what: what.to_owned(),
            unit: "×".to_owned(),
            value: Spread {
                median: value,
                low: value / 2.0,
                high: value,
            },
            goal,
        };

        Run {
            growth: Growth::Keys,
            system,
            machine: Machine {
                cpu: "a CPU".to_owned(),
                cores: 2,
                kernel: "6.1".to_owned(),
                commit: "abc".to_owned(),
                build: "release".to_owned(),
                command: "growth".to_owned(),
                fdatasync_us: 100.0,
            },
            short: true,
            minutes: 1.0,
            figures: vec![
                figure("cost", value, Some(Goal::AtMost(1.3))),
                figure("kept", value, Some(Goal::AtLeast(0.8))),
            ],
            remarks: vec!["a remark".to_owned()],
        }
    }

    #[test]
    fn new_run_replaces_the_previous_one() {
        let dir = tempfile::tempdir().unwrap();
        let mut report = Report::read(dir.path()).unwrap();
        report.take(run(System::Etcd37, 2.0));
        report.take(run(System::Catena, 9.0));
        report.write(dir.path()).unwrap();
        let mut report = Report::read(dir.path()).unwrap();
        report.take(run(System::Catena, 1.5));
        report.write(dir.path()).unwrap();
        let table = fs::read_to_string(dir.path().join("growth.md")).unwrap();
        let cost = "| cost | × | ≤ 1.3, **missed** | 1.50 (0.75–1.50) | 2.00 (1.00–2.00) | 0.75 |";
        assert!(table.contains(cost), "{table}");
        let kept = "| kept | × | ≥ 0.8 | 1.50 (0.75–1.50) | 2.00 (1.00–2.00) | 0.75 |";
        assert!(table.contains(kept), "{table}");
        assert_eq!(table.matches("  - a remark").count(), 2, "{table}");
    }

    #[test]
    fn numbers_have_three_significant_digits() {
        let shown = [0.456, 9.99, 12.34, 1234.5].map(number);
        assert_eq!(shown, ["0.46", "9.99", "12.3", "1234"]);
    }
}
