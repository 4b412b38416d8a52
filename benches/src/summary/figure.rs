//! [`Figure`]: a number with its range, from a table of a report.

use std::fmt;

use anyhow::{Context, Result, ensure};

use crate::report::Spread;

/// It is displayed as in its report, such as `0.37 (0.35–0.41)`.
pub(super) struct Figure {
    text: String,
    /// Without a range in the report, all three values are equal.
    pub(super) spread: Spread,
}

impl Figure {
    /// Reads a cell of a published report. `summary.toml` explains the form of `cell`.
    pub(super) fn read(report: &str, cell: &str) -> Result<Self> {
        let text = super::read(format!("benches/results/{report}"))?;
        Self::find(&text, cell).with_context(|| format!("{report} has no figure at {cell:?}"))
    }

    fn find(report: &str, cell: &str) -> Result<Self> {
        let (row, column) = cell.rsplit_once(" > ").context("no column is named")?;
        let (marker, row) = row.split_once(" > ").unwrap_or(("", row));
        let row = cells(row);

        // Blank lines separate tables, and the first line of a table has its titles.
        let paragraphs = report
            .split("\n\n")
            .skip_while(|text| !text.contains(marker));
        let mut tables = paragraphs.filter_map(|paragraph| {
            let titles = cells(paragraph.lines().next()?);
            let index = titles.iter().position(|title| *title == column)?;
            Some((paragraph, index))
        });
        let (table, index) = tables.next().context("no table has this column")?;

        let mut rows = table
            .lines()
            .map(cells)
            .filter(|line| line.starts_with(&row));
        let found = rows.next().context("the table has no such row")?;
        ensure!(rows.next().is_none(), "the table has several such rows");
        Self::parse(found.get(index).context("the row is too short")?)
    }

    fn parse(text: &str) -> Result<Self> {
        // A cell such as `0 / 9` has Catena's result first.
        let (text, _of_peer) = text.split_once(" / ").unwrap_or((text, ""));
        let number = |part: &str| {
            part.parse()
                .with_context(|| format!("the cell is {text:?}"))
        };
        let (median, range) = text.split_once(" (").unwrap_or((text, ""));
        let range = range.trim_end_matches(')').split_once('–');
        let (low, high) = range.unwrap_or((median, median));
        Ok(Self {
            text: text.to_owned(),
            spread: Spread {
                median: number(median)?,
                low: number(low)?,
                high: number(high)?,
            },
        })
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = "\
| operation | clients | CPU | memory |
|---|--:|--:|--:|
| put | 1 | 0.50 (0.40–0.70) | |
| put | 1000 | 0.30 (0.20–0.35) | 12 |

## Three members

| operation | clients | CPU |
|---|--:|--:|
| put | 1 | 0.60 (0.55–0.65) |
| get | 1 | 0.10 (0.10–0.20) |
";

    #[test]
    fn figure_is_found_by_table_row_and_column() {
        for (cell, [median, low, high]) in [
            ("put | 1 > CPU", [0.5, 0.4, 0.7]),
            ("put | 1000 > memory", [12.0; 3]),
            ("Three members > put | 1 > CPU", [0.6, 0.55, 0.65]),
        ] {
            let figure = Figure::find(REPORT, cell).unwrap();
            assert_eq!(figure.spread, Spread { median, low, high }, "{cell}");
        }
    }

    #[test]
    fn missing_figure_is_never_replaced_by_another() {
        for cell in [
            "put > CPU",
            "put | 10 > CPU",
            "get | 1 > CPU",
            "put | 1 > memory",
            "Five members > put | 1 > CPU",
        ] {
            assert!(Figure::find(REPORT, cell).is_err(), "{cell}");
        }
    }
}
