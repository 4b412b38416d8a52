//! Sets one value in the text of a document, and keeps the rest with its comments.
//!
//! The new text is parsed again. If anything else has changed, for example through an alias of YAML,
//! the edit is refused.

use std::ops::Range;

use catena_config::{Format, outline::Node};
use catena_middleware::Result;
use serde_json::{Value, json};

use crate::{errors::invalid, language::t, secrets::splice};

/// Sets the value at a JSON pointer, and creates the tables above it. The index after the last entry
/// of a list appends to the list.
pub(super) fn set(text: &str, format: Format, pointer: &str, value: &Value) -> Result<String> {
    let unescape = |key: &str| key.replace("~1", "/").replace("~0", "~");
    let path = Vec::from_iter(pointer.split('/').skip(1).map(unescape));
    let mut expected = format.tree("", text.as_bytes()).map_err(|_| refused())?;
    *slot(&mut expected, &path).ok_or_else(refused)? = value.clone();

    let body = text.trim_start_matches('\u{feff}');
    let editor = Editor { text: body, format };
    let (part, mut new) = editor.edit(&path, value).ok_or_else(refused)?;
    if text.contains("\r\n") {
        new = new.replace('\n', "\r\n");
    }

    let mark = text.len() - body.len();
    let part = part.start + mark..part.end + mark;
    text.get(part.clone()).ok_or_else(refused)?;

    let text = splice(text, part, &new)?;
    let is_right = format
        .tree("", text.as_bytes())
        .is_ok_and(|it| it == expected);
    is_right.then_some(text).ok_or_else(refused)
}

fn refused() -> catena_middleware::Error {
    invalid(t(
        "a form cannot change the document as it is written; use the editor on its page",
        "表单无法修改这种写法的文档；请在文档页面中编辑",
    ))
}

/// Appends an entry to the list at a JSON pointer, or creates the list.
pub(super) fn append(text: &str, format: Format, pointer: &str, entry: Value) -> Result<String> {
    let tree = format.tree("", text.as_bytes()).unwrap_or_default();
    match tree.pointer(pointer) {
        Some(Value::Array(list)) => set(text, format, &format!("{pointer}/{}", list.len()), &entry),
        None | Some(Value::Null) => set(text, format, pointer, &json!([entry])),
        Some(_single) => Err(refused()),
    }
}

fn slot<'a>(tree: &'a mut Value, path: &[String]) -> Option<&'a mut Value> {
    path.iter().try_fold(tree, |node, key| match node {
        Value::Array(list) => {
            let index = key.parse().ok()?;
            if index == list.len() {
                list.push(Value::Null);
            }
            list.get_mut::<usize>(index)
        }
        Value::Object(_) | Value::Null => Some(&mut node[key]),
        _ => None,
    })
}

struct Editor<'a> {
    text: &'a str,
    format: Format,
}

/// A part of the text, and what replaces it.
type Edit = (Range<usize>, String);

impl Editor<'_> {
    fn edit(&self, path: &[String], value: &Value) -> Option<Edit> {
        let root = Node::root(self.text, self.format)?;
        let (mut node, mut rest) = (&root, path);
        while let Some((key, below)) = rest.split_first()
            && let Some(child) = node.children.iter().find(|it| it.key == *key)
        {
            (node, rest) = (child, below);
        }

        let nest = |keys: &[String]| {
            let keys = keys.iter().rev();
            keys.fold(value.clone(), |inner, key| json!({ key: inner }))
        };

        let is_flow = self.text.get(node.span.clone())?.starts_with(['[', '{']);
        let Some((key, below)) = rest.split_first().filter(|_| node.is_block || is_flow) else {
            let space = if node.span.is_empty() { " " } else { "" };
            return Some((
                node.span.clone(),
                space.to_owned() + &self.flow(&nest(rest)),
            ));
        };

        let entry = match node.is_list {
            true => self.flow(value),
            false => self.pair(key, &nest(below)),
        };
        let (at, new) = match (node.is_block, self.format) {
            (false, _) => self.flow_entry(node, &entry)?,
            (true, Format::Toml) => match node.children.iter().rfind(|it| !it.is_block) {
                Some(last) => (self.line_end(last)?, format!("\n{entry}")),
                None => (self.text.len(), self.toml_sections(path, value)?),
            },
            (true, _) if node.is_list => self.block_entry(node, &json!([value]))?,
            (true, _) => self.block_entry(node, &nest(rest))?,
        };
        Some((at..at, new))
    }

    /// The text of the line before a position.
    fn lead(&self, at: usize) -> Option<&str> {
        self.text.get(..at)?.rsplit('\n').next()
    }

    /// The end of the last line of a value.
    fn line_end(&self, node: &Node) -> Option<usize> {
        let end = self.text.get(..node.span.end)?.trim_end().len();
        let rest = &self.text[end..];
        Some(end + rest.find(['\r', '\n']).unwrap_or(rest.len()))
    }

    fn flow_entry(&self, node: &Node, entry: &str) -> Option<(usize, String)> {
        let Some(last) = node.children.last() else {
            return Some((node.span.start + 1, entry.to_owned()));
        };
        let lead = self.lead(last.start)?;
        Some(match lead.trim().is_empty() {
            true => (last.span.end, format!(",\n{lead}{entry}")),
            false => (last.span.end, format!(", {entry}")),
        })
    }

    fn block_entry(&self, node: &Node, value: &Value) -> Option<(usize, String)> {
        let Some(last) = node.children.last() else {
            let lines = self.block(value, 0) + "\n";
            let skipped = usize::from(self.text.is_empty() || self.text.ends_with('\n'));
            return Some((self.text.len(), lines.get(skipped..)?.to_owned()));
        };
        let start = match node.is_list {
            true => self.text.get(..last.start)?.rfind('-')?,
            false => last.start,
        };
        Some((
            self.line_end(last)?,
            self.block(value, self.lead(start)?.len()),
        ))
    }

    /// Lines of YAML, each after a line feed. An entry of a list takes one line.
    fn block(&self, value: &Value, indent: usize) -> String {
        let line = |text: String| format!("\n{:indent$}{text}", "");
        match value {
            Value::Array(list) => list
                .iter()
                .map(|it| line(format!("- {}", self.flow(it))))
                .collect(),
            Value::Object(table) => {
                let entry = |(key, it): (&String, &Value)| {
                    line(self.key(key) + ":" + &self.block(it, indent + 2))
                };
                table.iter().map(entry).collect()
            }
            _ => format!(" {}", self.flow(value)),
        }
    }

    /// A section `[[a.b]]` for a new entry of a list, or for each entry of a new list.
    fn toml_sections(&self, path: &[String], value: &Value) -> Option<String> {
        let keys = path.iter().filter(|key| key.parse::<usize>().is_err());
        let header = Vec::from_iter(keys.map(|key| self.key(key))).join(".");
        let entries = value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice);
        let section =
            |it: &Value| Some(format!("\n[[{header}]]\n{}\n", self.pairs(it)?.join("\n")));
        entries.iter().map(section).collect()
    }

    /// A value on one line.
    fn flow(&self, value: &Value) -> String {
        let join = |list: &[Value]| Vec::from_iter(list.iter().map(|it| self.flow(it))).join(", ");
        match (value, self.pairs(value)) {
            (_, Some(pairs)) => format!("{{ {} }}", pairs.join(", ")),
            (Value::Array(list), _) => format!("[{}]", join(list)),
            (Value::String(text), _) if self.format == Format::Yaml && is_word(text, "-_./") => {
                text.clone()
            }
            _ => value.to_string(),
        }
    }

    /// The entries of a table. Those that say what it is come first.
    fn pairs(&self, table: &Value) -> Option<Vec<String>> {
        let mut entries = Vec::from_iter(table.as_object()?);
        entries.sort_by_key(|(key, _)| !["path", "rate"].contains(&key.as_str()));
        Some(entries.iter().map(|(key, it)| self.pair(key, it)).collect())
    }

    fn pair(&self, key: &str, value: &Value) -> String {
        let separator = if self.format == Format::Toml {
            " = "
        } else {
            ": "
        };
        self.key(key) + separator + &self.flow(value)
    }

    fn key(&self, key: &str) -> String {
        match self.format != Format::Json && is_word(key, "-_") {
            true => key.to_owned(),
            false => json!(key).to_string(),
        }
    }
}

/// Whether a text needs no quotes.
fn is_word(text: &str, punctuation: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
        && !["true", "false", "null"].contains(&&*text.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use Format::{Json, Properties, Toml, Yaml};

    use super::*;

    /// Appending `{path: /b}` to `a.list` inserts the text between `«` and `»`.
    #[rustfmt::skip]
    const APPENDED: [(Format, &str); 18] = [
        (Yaml, "«a:\n  list:\n    - { path: /b }\n»"),
        (Yaml, "# é\n«a:\n  list:\n    - { path: /b }\n»"),
        (Yaml, "\u{feff}x: é # one«\r\na:\r\n  list:\r\n    - { path: /b }»\r\n"),
        (Yaml, "a:\n    x: 1«\n    list:\n      - { path: /b }»\n# end\ny: 2"),
        (Yaml, "a:\n  list:\n  - path: /a\n    to: x # why«\n  - { path: /b }»\n\n  # next\n  y: 2\n"),
        (Yaml, "a:\n  list:\n    - trust: |\n        text«\n    - { path: /b }»\n  y: 2\n"),
        (Yaml, "a:\n  list:\n    - path: /a\n      to:«\n    - { path: /b }»\ny: 2\n"),
        (Yaml, "a:\n  list:« [{ path: /b }]» # none\n  y: 2\n"),
        (Yaml, "a: { list: [{ path: \"/a\" }«, { path: /b }» ] } # end\n"),
        (Yaml, "a: { list: [«{ path: /b }»] }"),
        (Yaml, "a: { x: \"y\"«, list: [{ path: /b }]» }"),
        (Json, "{\"a\": {\"list\": [\n  {\"path\": \"/a\"}«,\n  { \"path\": \"/b\" }»\n]}}"),
        (Json, "{«\"a\": { \"list\": [{ \"path\": \"/b\" }] }»}"),
        (Toml, "[a]\nx = 1 # one«\nlist = [{ path = \"/b\" }]»\n[y]\n"),
        (Toml, "[a]\nlist = [\n  { path = \"/a\" }«,\n  { path = \"/b\" }»,\n]\n"),
        (Toml, "[[a.list]]\npath = \"/a\"\n[y]\nz = 1\n«\n[[a.list]]\npath = \"/b\"\n»"),
        (Toml, "[y]\nz = 1\n«\n[[a.list]]\npath = \"/b\"\n»"),
        (Toml, "[a.other]\nz = 1\n«\n[[a.list]]\npath = \"/b\"\n»"),
    ];

    #[test]
    fn an_entry_is_appended_and_the_rest_stays() {
        for (format, text) in APPENDED {
            let (start, rest) = text.split_once('«').unwrap();
            let before = start.to_owned() + rest.split_once('»').unwrap().1;
            let after = append(&before, format, "/a/list", json!({"path": "/b"}));
            assert_eq!(after.ok(), Some(text.replace(['«', '»'], "")), "{text}");
        }
    }

    #[test]
    fn a_value_is_replaced_or_added() {
        for (format, before, after) in [
            (Yaml, "a/b: [{ w: 90 }] # 90", "a/b: [{ w: 5 }] # 90"),
            (
                Yaml,
                "a/b:\n  - n: x\n  - n: y",
                "a/b:\n  - n: x\n    w: 5\n  - n: y",
            ),
            (Json, r#"{"a/b": [{"w": "90"}]}"#, r#"{"a/b": [{"w": 5}]}"#),
            (
                Toml,
                "[[\"a/b\"]]\nw = 90 # x\n",
                "[[\"a/b\"]]\nw = 5 # x\n",
            ),
            (
                Toml,
                "[[\"a/b\"]]\nn = 1\n[[\"a/b\"]]\n",
                "[[\"a/b\"]]\nn = 1\nw = 5\n[[\"a/b\"]]\n",
            ),
        ] {
            assert_eq!(set(before, format, "/a~1b/0/w", &json!(5)).unwrap(), after);
        }
    }

    #[test]
    fn an_edit_with_another_effect_is_refused() {
        for (format, text) in [
            (Yaml, "a: &x { list: [] }\nb: *x"),
            (Yaml, "b: &x { list: [] }\na: *x"),
            (Yaml, "a: 1"),
            (Yaml, "a: { list: single }"),
            (Yaml, "a: [1"),
            (Yaml, "a: {}\n---\nb: 1"),
            (Properties, "x=1"),
        ] {
            assert!(append(text, format, "/a/list", json!(1)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_new_value_cannot_reveal_a_secret() {
        let text = "list: []\npassword: 'S3'";
        assert!(append(text, Yaml, "/list", json!("token: x")).is_ok());
        assert!(append(text, Yaml, "/list", json!("token: '")).is_err());
    }
}
