//! Recognises the usual slips in the text of a document, whose effects are hard to read from a
//! parser's error.

use serde_json::Value;

use super::{content::Content, format::ParseError, yaml};

const ODD_SPACE: &str = "a non-breaking or wide space, perhaps copied from a web page: replace it with an ordinary space";

const UNQUOTED_BRACES: &str =
    "not YAML: within `{ }` or `[ ]`, a value with braces needs quotes, as in \"/api/{*rest}\"";

/// Each suspect costs one run of the parser.
const SUSPECTS_MAX: usize = 8;

/// Whether a character looks like a space or like nothing, but is a letter for the parsers.
fn is_odd_space(character: char) -> bool {
    matches!(
        character,
        '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{3000}'
    )
}

/// Finds an odd space that changes the structure of a document, such as one in the indentation.
/// YAML often accepts it, and then reads the rest of the line as a key at the top.
///
/// Odd spaces within texts and comments change no structure, so they are not reported.
pub(super) fn find_odd_space(
    text: &str,
    parse: impl Fn(&str) -> Result<Content, ParseError>,
) -> Option<ParseError> {
    let mut suspects = text
        .match_indices(is_odd_space)
        .map(|(at, _)| at)
        .peekable();
    let first = *suspects.peek()?;
    let structure =
        |text: &str| parse(text).map(|content| Vec::from_iter(content.values.iter().map(shape)));
    let repaired_before = |end: usize| text[..end].replace(is_odd_space, " ") + &text[end..];

    let written = structure(text);
    let meant = structure(&repaired_before(text.len()));
    if meant.is_err() || meant == written {
        return None;
    }

    let line_end = |at: usize| {
        text[at..]
            .find('\n')
            .map_or(text.len(), |length| at + length)
    };
    let at = suspects
        .filter(|at| !text[..*at].ends_with(is_odd_space))
        .take(SUSPECTS_MAX)
        .find(|at| structure(&repaired_before(line_end(*at))) != written);
    let (line, column) = catena_text::position(text, at.unwrap_or(first));
    Some((line, column, ODD_SPACE))
}

/// The keys and lists of a tree, without its values.
fn shape(value: &Value) -> Value {
    match value {
        Value::Object(map) => map
            .iter()
            .map(|(key, value)| (key.replace(is_odd_space, " "), shape(value)))
            .collect(),
        Value::Array(list) => list.iter().map(shape).collect(),
        _ => Value::Null,
    }
}

/// Replaces an error of YAML by the slip that has caused it, if one is found.
pub(super) fn explain_yaml(text: &str, error: ParseError) -> ParseError {
    let (line, _, reason) = error;
    if !reason.starts_with("not YAML") {
        return error;
    }
    find_slip_near(text, line).unwrap_or_else(|| explain_braces(text, error))
}

/// A parser often notices a slip in another line. A suspect is the cause if its repair makes the
/// document valid.
fn find_slip_near(text: &str, error_line: usize) -> Option<ParseError> {
    let lines = Vec::from_iter(text.lines());
    let before_error = lines.iter().enumerate().take(error_line + 1).rev();
    let suspects = before_error.filter_map(|(index, line)| Some((index, repair(line)?)));

    for (index, (repaired, reason)) in suspects.take(SUSPECTS_MAX) {
        let mut attempt = lines.clone();
        attempt[index] = &repaired;
        if yaml::parse(&attempt.join("\n")).is_ok() {
            let pairs = lines[index].chars().zip(repaired.chars());
            let unchanged = pairs
                .take_while(|(written, meant)| written == meant)
                .count();
            return Some((index + 1, unchanged + 1, reason));
        }
    }
    None
}

/// What a line of YAML may have been meant to be, and the slip.
fn repair(line: &str) -> Option<(String, &'static str)> {
    let content = line.trim_start();
    let has_key = content.contains(": ") || content.ends_with(':');
    if line[..line.len() - content.len()].contains('\t') {
        // The width of a tab is unknown, so the line is left out.
        Some((String::new(), "not YAML: indent with spaces, not with tabs"))
    } else if content.matches('"').count() == 1 {
        Some((format!("{line}\""), "not YAML: a quote is not closed"))
    } else if !has_key && content.contains('：') {
        Some((
            line.replacen('：', ": ", 1),
            "not YAML: a full-width colon; write `:` and a space",
        ))
    } else if !has_key && content.contains(':') {
        Some((
            line.replacen(':', ": ", 1),
            "not YAML: a space must follow the colon",
        ))
    } else {
        None
    }
}

/// Explains an error of YAML within a word such as `/api/{*rest}` or `${HOST}`.
fn explain_braces(text: &str, error: ParseError) -> ParseError {
    let (line, column, _) = error;
    let written = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let up_to_error = String::from_iter(written.chars().take(column));
    let word = up_to_error.rsplit(' ').next().unwrap_or_default();

    let has_braces = word.contains("/{") || word.contains("${");
    if has_braces && !word.contains(['"', '\'']) {
        return (line, column, UNQUOTED_BRACES);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Error, Format};

    fn refusal(format: Format, text: &str) -> Option<(usize, &'static str)> {
        match format.parse_new("a", text.as_bytes()) {
            Err(Error::Unreadable { line, reason, .. }) => Some((line, reason)),
            _ => None,
        }
    }

    #[test]
    fn odd_space_in_place_of_any_space_is_named_with_its_line() {
        for (format, text) in [
            (
                Format::Yaml,
                "# a\u{a0}note\ngateway:\n  routes:\n    - path: /a\n      allow: x\n",
            ),
            (Format::Toml, "# a\u{a0}note\n[gateway]\n  timeout = 1\n"),
            (Format::Json, "{\n  \"a\": 1\n}"),
        ] {
            for (at, _) in text.match_indices(' ').filter(|(at, _)| *at > 1) {
                let slipped = format!("{}\u{a0}{}", &text[..at], &text[at + 1..]);
                let (line, _) = catena_text::position(text, at);
                assert_eq!(
                    refusal(format, &slipped),
                    Some((line, ODD_SPACE)),
                    "{slipped:?}"
                );
            }
        }
    }

    #[test]
    fn odd_spaces_in_texts_are_accepted() {
        for text in [
            "price: 10\u{a0}EUR",
            "text: |\n  \u{3000}\u{3000}你好\n  再见\n",
            "a\u{a0}b: 'c:\u{a0}d'",
        ] {
            assert_eq!(refusal(Format::Yaml, text), None, "{text:?}");
        }
    }

    #[test]
    fn unquoted_braces_are_named() {
        for value in ["/api/{*rest}", "/{*rest}", "/a/{id}/b", "${PATH}"] {
            for text in [
                format!("routes:\n  - {{ path: {value}, service: a }}\n"),
                format!("a: 1\npaths: [{value}]\n"),
            ] {
                assert_eq!(
                    refusal(Format::Yaml, &text),
                    Some((2, UNQUOTED_BRACES)),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn slip_is_named_with_its_own_line() {
        let text = "routes:\n  - path: /a\n    service: a\n  - path: \"/b\"\n";
        for (meant, written, line, cause) in [
            ("    service", "\tservice", 3, "tabs"),
            ("path: /a", "path:/a", 2, "a space must follow"),
            ("/a", "\"/a", 2, "quote"),
            ("service: ", "service：", 3, "full-width"),
        ] {
            let refused = refusal(Format::Yaml, &text.replace(meant, written)).unwrap();
            assert!(
                refused.0 == line && refused.1.contains(cause),
                "{written}: {refused:?}"
            );
        }
    }
}
