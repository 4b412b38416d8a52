//! The pages that repeat figures of the reports: `goals.md`, and the README's table and chart.
//!
//! `benches/summary.toml` names the cell of a report that holds each figure, so no figure is
//! copied by hand. A test fails if a page differs from the reports.

mod chart;
mod figure;
mod goals;
mod headlines;

use std::{fs, path::Path};

use anyhow::{Context, Result};
use serde::Deserialize;

/// The contents of `benches/summary.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Summary {
    bar: Vec<chart::Bar>,
    headline: Vec<headlines::Headline>,
    section: Vec<goals::Section>,
}

/// Updates the pages from the published reports.
pub(crate) fn write() -> Result<()> {
    for (path, text) in pages()? {
        fs::write(framework::root().join(path), text)
            .with_context(|| format!("cannot write {path}"))?;
    }
    Ok(())
}

/// The path and the text of each page.
fn pages() -> Result<[(&'static str, String); 3]> {
    let summary: Summary = toml::from_str(&read("benches/summary.toml")?)?;
    let goals = goals::page(&summary.section)?;
    let chart = chart::svg(&summary.bar)?;
    let readme = headlines::replace_table(&read("README.md")?, &summary.headline)?;
    Ok([
        ("benches/results/goals.md", goals),
        ("benches/results/store.svg", chart),
        ("README.md", readme),
    ])
}

fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = framework::root().join(path);
    fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_the_figures_of_the_reports() {
        for (path, text) in pages().unwrap() {
            assert!(
                read(path).unwrap() == text,
                "{path} is out of date; run: cargo run -p catena-benches -- summary"
            );
        }
    }
}
