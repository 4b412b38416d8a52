//! Tables and sizes, as etcdctl and etcdutl print them.

use std::fmt;

use catena_text::printable;

/// A table with lines around its cells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    titles: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table with these column titles, which are printed in capitals. Control characters in
    /// the cells are escaped.
    pub fn new(titles: &[&str], mut rows: Vec<Vec<String>>) -> Self {
        for cell in rows.iter_mut().flatten() {
            *cell = printable(cell).into_owned();
        }
        Self {
            titles: titles.iter().map(|title| title.to_uppercase()).collect(),
            rows,
        }
    }

    /// The rows, as lines of the format `simple`.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.rows.iter().map(|row| row.join(", "))
    }

    fn widths(&self) -> Vec<usize> {
        let width = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            let widths = cells.chain(&self.titles[column..=column]);
            widths.map(|cell| cell.chars().count()).max()
        };
        (0..self.titles.len())
            .map(|column| width(column).unwrap_or_default())
            .collect()
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let widths = self.widths();
        let border = |left: &str, middle: &str, right: &str| {
            let columns: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
            format!("{left}{}{right}", columns.join(middle))
        };

        let titles = self.titles.iter().zip(&widths);
        let titles: Vec<String> = titles
            .map(|(title, width)| format!(" {title:^width$} "))
            .collect();
        writeln!(f, "{}", border("┌", "┬", "┐"))?;
        writeln!(f, "│{}│", titles.join("│"))?;
        if !self.rows.is_empty() {
            writeln!(f, "{}", border("├", "┼", "┤"))?;
        }

        for row in &self.rows {
            let cells = row.iter().zip(&widths);
            let cells: Vec<String> = cells
                .map(|(cell, width)| format!(" {cell:>width$} "))
                .collect();
            writeln!(f, "│{}│", cells.join("│"))?;
        }
        write!(f, "{}", border("└", "┴", "┘"))
    }
}

/// A size with a decimal unit, with one decimal below 10, as etcdutl prints it.
pub fn humanized(bytes: u64) -> String {
    if bytes < 10 {
        return format!("{bytes} B");
    }

    let mut size = bytes as f64;
    let mut unit = "B";
    for larger in ["kB", "MB", "GB", "TB", "PB", "EB"] {
        if size < 1000.0 {
            break;
        }
        size /= 1000.0;
        unit = larger;
    }

    let size = (size * 10.0 + 0.5).floor() / 10.0;
    match size < 10.0 {
        true => format!("{size:.1} {unit}"),
        false => format!("{size:.0} {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are the output of etcdctl 3.7.1.
    #[test]
    fn output_matches_etcdctl() {
        let row = |endpoint: &str| vec![endpoint.to_owned(), "2996197625".to_owned()];
        let rows = vec![row("127.0.0.1:30000"), row("http://127.0.0.1:30000")];
        assert_eq!(
            Table::new(&["endpoint", "hash"], rows).to_string(),
            "┌────────────────────────┬────────────┐\n\
             │        ENDPOINT        │    HASH    │\n\
             ├────────────────────────┼────────────┤\n\
             │        127.0.0.1:30000 │ 2996197625 │\n\
             │ http://127.0.0.1:30000 │ 2996197625 │\n\
             └────────────────────────┴────────────┘"
        );
        assert_eq!(
            Table::new(&["endpoint", "hash"], Vec::new()).to_string(),
            "┌──────────┬──────┐\n│ ENDPOINT │ HASH │\n└──────────┴──────┘"
        );
    }

    #[test]
    fn sizes_are_rounded_like_in_etcdutl() {
        for (bytes, text) in [
            (0, "0 B"),
            (9, "9 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (20_480, "20 kB"),
            (1_550_000, "1.6 MB"),
            (2_147_483_648, "2.1 GB"),
        ] {
            assert_eq!(humanized(bytes), text);
        }
    }
}
