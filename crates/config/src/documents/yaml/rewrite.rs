//! Rewrites YAML 1.2 in flow style with quoted strings, which every parser reads alike.
//!
//! `hosts: [::1, 80]` becomes `--- { ? "hosts" : [ "::1" , 80 , ] , }`. Each value stays on its
//! line, so that later errors name the right one.

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError};

use super::{NOT_YAML, TOO_DEEP};
use crate::documents::format::ParseError;

/// The deepest nesting that `serde_yaml_ng` reads.
const DEPTH_MAX: usize = 128;

/// What comes next in a list or map.
#[derive(Clone, Copy)]
enum Next {
    Item,
    Key,
    Value,
}

/// The same documents in flow style. Fails if the text is not YAML 1.2 or is nested too deeply.
pub(super) fn rewrite(text: &str) -> Result<String, ParseError> {
    let mut flow = String::new();
    let mut open = Vec::new();
    let mut line = 1;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| explain(&error))?;
        let is_start = matches!(event, Event::DocumentStart { .. });
        if event.is_node() || is_start {
            // `---` must begin a line.
            let first_line = line + usize::from(is_start && !flow.is_empty());
            let next_line = span.start.line().max(first_line);
            flow.push_str(&"\n".repeat(next_line - line));
            line = next_line;
        }

        if event.is_node() {
            begin_node(&mut flow, &event, open.last().copied());
        }

        match &event {
            Event::DocumentStart { .. } => flow.push_str("---"),
            Event::SequenceStart { .. } => {
                flow.push_str(" [");
                open.push(Next::Item);
            }
            Event::MappingStart { .. } => {
                flow.push_str(" {");
                open.push(Next::Key);
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let is_list = matches!(open.pop(), Some(Next::Item));
                end_node(&mut flow, if is_list { "]" } else { "}" }, &mut open);
            }
            Event::Alias { anchor_id, .. } => {
                end_node(&mut flow, &format!("*{anchor_id}"), &mut open)
            }
            // The tag decides what an empty value is.
            Event::Scalar {
                value,
                tag: Some(tag),
                ..
            } if value.is_empty() && tag.is_yaml_core_schema_tag("str") => {
                end_node(&mut flow, "''", &mut open);
            }
            Event::Scalar {
                value,
                tag: Some(tag),
                ..
            } if value.is_empty() && tag.is_yaml_core_schema_tag("null") => {
                end_node(&mut flow, "~", &mut open);
            }
            Event::Scalar { value, style, .. } => {
                end_node(&mut flow, &scalar(value, *style), &mut open)
            }
            _ => {}
        }

        if open.len() > DEPTH_MAX {
            return Err((span.start.line(), span.start.col() + 1, TOO_DEEP));
        }
    }
    Ok(flow)
}

/// Writes what precedes a value: the indicator of a key, the anchor and the tag. Only the tags of
/// YAML's own types have an effect.
fn begin_node(flow: &mut String, node: &Event<'_>, next: Option<Next>) {
    if let Some(Next::Key) = next {
        flow.push_str(" ?");
    }
    if let Some(id) = node.anchor_id() {
        flow.push_str(&format!(" &{id}"));
    }

    let tag = node.tag().and_then(|tag| tag.core_suffix());
    match (node, tag) {
        // With a tag, the string is no merge key.
        (Event::Scalar { value, style, .. }, _)
            if &**value == "<<" && !matches!(style, ScalarStyle::Plain { .. }) =>
        {
            flow.push_str(" !quoted")
        }
        (Event::Scalar { value, .. }, Some(name)) if is_unknown_form(name, value) => {}
        (_, Some(name)) => flow.push_str(&format!(" !!{name}")),
        (_, None) => {}
    }
}

/// Whether `serde_yaml_ng` may refuse a valid value with its tag, such as `!!bool yes` or
/// `!!int 1_000`. Without the tag it is a string, from which the value can be read.
fn is_unknown_form(tag: &str, value: &str) -> bool {
    let digits = value.trim_start_matches(['+', '-']);
    let is_number = digits.starts_with(|c: char| c.is_ascii_digit());
    match tag {
        "bool" => catena_text::boolean(value).is_ok() && value.parse::<bool>().is_err(),
        "int" => {
            is_number
                && !value
                    .parse::<i128>()
                    .is_ok_and(|number| number.to_string() == value)
        }
        "float" => is_number && !value.parse().is_ok_and(f64::is_finite),
        _ => false,
    }
}

/// Whether a word is an integer that may have more than 128 bits.
pub(super) fn is_long_integer(word: &str) -> bool {
    let digits = word.trim_start_matches(['+', '-']);
    digits.len() > 38 && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// Writes the last token of a value, and the separator after it.
fn end_node(flow: &mut String, token: &str, open: &mut [Next]) {
    flow.push(' ');
    flow.push_str(token);
    if let Some(next) = open.last_mut() {
        let (separator, following) = match next {
            Next::Item => (" ,", Next::Item),
            Next::Key => (" :", Next::Value),
            Next::Value => (" ,", Next::Key),
        };
        flow.push_str(separator);
        *next = following;
    }
}

/// A scalar on one line. It stays without quotes if it may be a number, a boolean or null.
fn scalar(value: &str, style: ScalarStyle) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.' | '~');
    let is_plain = matches!(style, ScalarStyle::Plain { .. });
    match value {
        "" if is_plain => "~".to_owned(),
        _ if is_plain && value != "-" && value.chars().all(is_word) && !is_long_integer(value) => {
            value.to_owned()
        }
        _ => {
            let escaped = value.chars().map(|c| match c {
                ' '..='~' if c != '"' && c != '\\' => c.to_string(),
                _ => format!("\\U{:08x}", u32::from(c)),
            });
            format!("\"{}\"", escaped.collect::<String>())
        }
    }
}

/// The position and the reason of an error. The parser's own message may quote the document.
fn explain(error: &ScanError) -> ParseError {
    let reason = match error.kind() {
        ErrorKind::RecursionLimitExceeded => TOO_DEEP,
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation
        | ErrorKind::TabInPlainScalar
        | ErrorKind::TabAtBlockScalarStart => "not YAML: indent with spaces, not with tabs",
        ErrorKind::UnknownAnchor | ErrorKind::MissingAnchorOrAliasName => {
            "not YAML: `*` begins an alias and `&` an anchor; put a value that begins with one of \
             them in quotes"
        }
        ErrorKind::UnexpectedCharacter { .. } => {
            "not YAML: this character is not allowed here; put the value in quotes"
        }
        ErrorKind::MappingValueNotAllowed => {
            "not YAML: unexpected `:`; check the indentation, or put the value in quotes"
        }
        ErrorKind::UnclosedQuotedScalar => "not YAML: a quote is not closed",
        ErrorKind::UnclosedFlowCollection { .. } => "not YAML: a bracket is not closed",
        ErrorKind::UnknownQuotedScalarEscape => {
            "not YAML: unknown escape after `\\`; put the value in single quotes"
        }
        ErrorKind::InvalidIndentation
        | ErrorKind::ExpectedBlockMappingKey
        | ErrorKind::ExpectedBlockSequenceEntry => "not YAML: check the indentation",
        _ => NOT_YAML,
    };
    (error.marker().line(), error.marker().col() + 1, reason)
}
