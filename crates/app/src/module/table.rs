//! Tables in the output of commands.

/// Formats rows as a table with aligned columns. Control characters in cells are escaped.
pub fn table(rows: &[impl AsRef<[String]>]) -> String {
    align(&mut rows.iter().map(AsRef::as_ref))
}

fn align(rows: &mut dyn Iterator<Item = &[String]>) -> String {
    let rows = Vec::from_iter(rows);
    let rows = || rows.iter().copied();
    let width = |column: usize| {
        let cells = rows().filter_map(|row| row.get(column));
        cells
            .map(|cell| catena_text::printable(cell).chars().count())
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..rows().next().map_or(0, <[_]>::len))
        .map(width)
        .collect();

    let mut text = String::new();
    for row in rows() {
        let cells = row.iter().zip(&widths);
        let cells: Vec<String> = cells
            .map(|(cell, width)| format!("{:width$}", catena_text::printable(cell)))
            .collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_columns_are_aligned() {
        let rows = [["A", "BB", "C"], ["AAA", "", ""]].map(|row| row.map(str::to_owned));
        assert_eq!(table(&rows), "A    BB  C\nAAA\n");
    }
}
