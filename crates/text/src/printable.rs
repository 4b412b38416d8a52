//! Text from the store or from other programs, made safe for a terminal.

use std::borrow::Cow;

/// Escapes the characters that control a terminal or reorder text, as `\n` and `\u{1b}`. The result
/// is one line.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match is_control(c) {
            true => escaped.extend(c.escape_default()),
            false => escaped.push(c),
        }
    }
    Cow::Owned(escaped)
}

/// Control characters, Unicode's line separators, and its embeddings, overrides and isolates.
fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        for (text, expected) in [
            ("naïve 配置 \"a\\b\"", "naïve 配置 \"a\\b\""),
            ("a\r\n\tb", "a\\r\\n\\tb"),
            ("\u{1b}[2J\u{7}", "\\u{1b}[2J\\u{7}"),
            ("\u{7f}\u{9b}\u{202e}", "\\u{7f}\\u{9b}\\u{202e}"),
        ] {
            assert_eq!(printable(text), expected);
        }
    }
}
