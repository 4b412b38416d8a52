//! Internal: where the values of a document are in its text.

use std::ops::Range;

use granit_parser::{Event, Parser, Span, StructureStyle};
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::Format;

/// The place of a value in the text.
#[derive(Debug, Default)]
pub struct Node {
    /// Its key, or its index in a list.
    pub key: String,
    /// Where its key begins; in a list, where it begins itself.
    pub start: usize,
    /// Empty for a key without a value.
    pub span: Range<usize>,
    pub is_list: bool,
    /// Whether it is a list or table without brackets around its entries.
    pub is_block: bool,
    pub children: Vec<Node>,
}

impl Node {
    /// The outline of a valid document; `None` for properties and plain text.
    pub fn root(text: &str, format: Format) -> Option<Self> {
        let children = match format {
            Format::Toml => toml_entries(text, DeTable::parse(text).ok()?.get_ref()),
            Format::Yaml | Format::Json => {
                let events = Parser::new_from_str(text).map_while(Result::ok);
                let mut events = events.map(|(event, span)| locate(text, event, span));
                match yaml_node(&mut events, &mut 0) {
                    Some(root) if !root.span.is_empty() => return Some(root),
                    _ => Vec::new(),
                }
            }
            Format::Properties | Format::Text => return None,
        };

        Some(Self {
            is_block: true,
            children,
            ..Self::default()
        })
    }
}

/// The line of the value at a path such as `gateway.routes.0.path`, or else of its nearest parent.
pub fn line_of(text: &str, format: Format, path: &str) -> Option<usize> {
    let root = Node::root(text, format)?;
    let path = format!("{path}.");
    let (mut node, mut rest, mut start) = (&root, path.as_str(), None);
    // A key can have dots.
    while let Some((child, below)) = node
        .children
        .iter()
        .find_map(|child| Some((child, rest.strip_prefix(&child.key)?.strip_prefix('.')?)))
    {
        (node, rest, start) = (child, below, Some(child.start));
    }
    Some(text.get(..start?)?.matches('\n').count() + 1)
}

/// The parser reports a missing value as `~`, at the place of another token.
fn locate<'a>(text: &str, event: Event<'a>, span: Span) -> (Event<'a>, Range<usize>) {
    let is_null = matches!(&event, Event::Scalar { value, .. } if value == "~");
    let is_written = span
        .slice(text)
        .is_some_and(|written| written.contains('~'));
    let range = span.byte_range().filter(|_| !is_null || is_written);
    (event, range.unwrap_or_default())
}

/// Reads the next value; `None` at the end of a list or table. JSON is YAML too.
fn yaml_node<'a>(
    events: &mut impl Iterator<Item = (Event<'a>, Range<usize>)>,
    end: &mut usize,
) -> Option<Node> {
    let (event, mut span) = events.next()?;
    let (is_list, is_block) = match &event {
        Event::SequenceStart { style, .. } => (true, *style == StructureStyle::Block),
        Event::MappingStart { style, .. } => (false, *style == StructureStyle::Block),
        Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
            *end = span.start + 1;
            return None;
        }
        Event::Scalar { value, .. } => {
            let (key, start) = (String::from(&**value), span.start);
            return Some(Node {
                key,
                start,
                span,
                ..Node::default()
            });
        }
        Event::Alias { .. } => {
            return Some(Node {
                start: span.start,
                span,
                ..Node::default()
            });
        }
        _ => return yaml_node(events, end),
    };

    let mut children = Vec::<Node>::new();
    while let Some(first) = yaml_node(events, end) {
        children.push(match is_list {
            true => Node {
                key: children.len().to_string(),
                ..first
            },
            false => {
                let value = yaml_node(events, end)?;
                // A missing value belongs after the colon.
                let missing = first.span.end + 1..first.span.end + 1;
                let span = if value.span.is_empty() {
                    missing
                } else {
                    value.span
                };

                Node {
                    key: first.key,
                    start: first.start,
                    span,
                    ..value
                }
            }
        });
    }

    span.end = if is_block {
        children.last()?.span.end
    } else {
        *end
    };

    Some(Node {
        key: String::new(),
        start: span.start,
        span,
        is_list,
        is_block,
        children,
    })
}

fn toml_node(text: &str, key: String, start: usize, value: &Spanned<DeValue<'_>>) -> Node {
    let span = value.span();
    let mut node = Node {
        key,
        start,
        span,
        ..Node::default()
    };

    match value.get_ref() {
        DeValue::Table(table) => {
            node.children = toml_entries(text, table);
            node.is_block = !text
                .get(node.span.clone())
                .is_some_and(|it| it.starts_with('{'));
        }
        DeValue::Array(list) => {
            let entry = |(index, it): (usize, &Spanned<DeValue<'_>>)| {
                toml_node(text, index.to_string(), it.span().start, it)
            };
            node.children = list.iter().enumerate().map(entry).collect();
            (node.is_list, node.is_block) = (true, node.children.iter().any(|it| it.is_block));
        }
        _ => {}
    }
    node
}

fn toml_entries(text: &str, table: &DeTable<'_>) -> Vec<Node> {
    let entries = table.iter();
    let entries = entries
        .map(|(key, it)| toml_node(text, String::from(&**key.get_ref()), key.span().start, it));
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|it| it.start);
    entries
}
