//! `goals.md`: each goal beside its result.

use std::fmt::{self, Write};

use anyhow::Result;
use serde::Deserialize;

use super::figure::Figure;

const HEAD: &str = "\
# Goals and results

<!-- Generated from benches/summary.toml and the reports. -->

**Bold results miss their goal.** A result with parentheses is the median of several rounds, with the lowest and the highest. Each heading links
to a report with the commit, the machine and the method. [The benchmarks](../README.md#what-limits-the-results) explain what limits the results.
";

/// The goals of one report.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Section {
    title: String,
    report: String,
    /// The title of the first column.
    subject: String,
    goals: Vec<Goal>,
}

#[derive(Deserialize)]
struct Goal {
    name: String,
    cell: String,
    #[serde(flatten)]
    limit: Limit,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Limit {
    Max(f64),
    Min(f64),
}

impl Limit {
    fn allows(self, value: f64) -> bool {
        match self {
            Self::Max(max) => value <= max,
            Self::Min(min) => value >= min,
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Max(max) => write!(f, "≤ {max}"),
            Self::Min(min) => write!(f, "≥ {min}"),
        }
    }
}

pub(super) fn page(sections: &[Section]) -> Result<String> {
    let mut page = HEAD.to_owned();
    for section in sections {
        writeln!(page, "\n## [{}]({})\n", section.title, section.report)?;
        writeln!(
            page,
            "| {} | goal | result |\n|---|--:|--:|",
            section.subject
        )?;

        for Goal { name, cell, limit } in &section.goals {
            let figure = Figure::read(&section.report, cell)?;
            if limit.allows(figure.spread.median) {
                writeln!(page, "| {name} | {limit} | {figure} |")?;
            } else {
                writeln!(page, "| {name} | {limit} | **{figure}** |")?;
            }
        }
    }
    Ok(page)
}
