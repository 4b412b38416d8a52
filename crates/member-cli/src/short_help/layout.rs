//! Tables with wrapped text.

const COLUMNS: usize = 100;

/// A name, and the help for it.
pub(super) type Row = (String, String);

/// The lines of a section, after an empty one; none if it has no rows.
pub(super) fn section(title: &str, rows: &[Row]) -> Vec<String> {
    let Some(width) = rows.iter().map(|(name, _)| name.chars().count()).max() else {
        return Vec::new();
    };

    let mut lines = vec![String::new(), format!("{title}:")];
    for (name, help) in rows {
        lines.extend(wrap(&format!("  {name:width$}  "), help));
    }
    lines
}

/// The text after `start`, with further lines indented as far.
pub(super) fn wrap(start: &str, text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = start.to_owned();
    for word in text.split_whitespace() {
        if line.chars().count() + word.chars().count() > COLUMNS {
            lines.push(line.trim_end().to_owned());
            line = " ".repeat(start.chars().count());
        }
        line = line + word + " ";
    }
    lines.push(line.trim_end().to_owned());
    lines
}
