//! Cuts the middle out of long texts.

use std::borrow::Cow;

/// The room for the note on what was cut.
const NOTE_BYTES: usize = 40;

/// A text of at most `bytes_max` bytes, which must be 64 or more. A longer text keeps its start and its
/// end, and says how much was cut.
///
/// The causes in a stack trace are the lines without an indent, so the last such lines are kept too.
pub fn shorten(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }

    let room = bytes_max.saturating_sub(NOTE_BYTES);
    let is_stack = text.contains("\n\t") || text.contains("\n  ");
    let mut causes_room = if is_stack { room / 4 } else { 0 };
    let side = (room - causes_room) / 2;
    let (head, rest) = text.split_at(text.floor_char_boundary(side));
    let (middle, tail) = rest.split_at(rest.ceil_char_boundary(rest.len() - side));
    let (mut causes, mut cut) = (String::new(), middle.len());

    let whole_lines = middle.split_once('\n').map_or("", |(_, lines)| lines);
    for line in whole_lines.split_inclusive('\n').rev() {
        if !line.starts_with(char::is_whitespace) && line.len() <= causes_room {
            causes.insert_str(0, line);
            (causes_room, cut) = (causes_room - line.len(), cut - line.len());
        }
    }

    let end = if is_stack { "\n" } else { "" };
    format!("{head}{end}…({cut} bytes cut)…{end}{causes}{tail}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_keeps_its_ends_and_its_causes() {
        assert_eq!(shorten("short", 64), "short");
        let text = format!("<{}>", "é".repeat(100));
        assert_eq!(shorten(&text, 64), "<ééééé…(180 bytes cut)…ééééé>");
        let frames = "\tat a.B.c(B.java:1)\n".repeat(300);
        let stack = format!("Failure\n{frames}Caused by: disk full\n{frames}\t... 9 more");
        let short = shorten(&stack, 4096);
        assert!(short.len() <= 4096 && short.starts_with("Failure") && short.ends_with("9 more"));
        assert!(
            short.contains("bytes cut)…\nCaused by: disk full\n"),
            "{short}"
        );
    }
}
