//! The README's table of results.

use std::fmt::Write;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::figure::Figure;

const HEAD: &str = "| less is better | compared with | Catena's ratio |\n|---|---|--:|\n";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Headline {
    name: String,
    peer: String,
    report: String,
    cell: String,
}

/// Returns the README with new rows below [`HEAD`].
pub(super) fn replace_table(readme: &str, headlines: &[Headline]) -> Result<String> {
    let (before, rest) = readme
        .split_once(HEAD)
        .context("the README lacks its table of results")?;
    let (_old_rows, after) = rest
        .split_once("\n\n")
        .context("the README ends with its table")?;

    let mut rows = String::new();
    for Headline {
        name,
        peer,
        report,
        cell,
    } in headlines
    {
        let figure = Figure::read(report, cell)?;
        writeln!(
            rows,
            "| [{name}](benches/results/{report}) | {peer} | {figure} |"
        )?;
    }
    Ok(format!("{before}{HEAD}{rows}\n{after}"))
}
