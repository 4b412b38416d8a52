//! Java properties, parsed as `java.util.Properties` does.
//!
//! The crate `java-properties` is not used. Version 2.0 refuses surrogate pairs such as
//! `\ud83d\ude00`, which Java writes for every emoji. It could also replace only the splitting
//! and unescaping of lines, not the tree of dotted keys.

use serde_json::{Map, Value};

use super::{content::Content, format::ParseError};

/// The most parts of a dotted key. The limit protects the stack.
const DEPTH_MAX: usize = 64;

/// Why properties with both `a` and `a.b` cannot be read by path.
const NO_PATHS: &str = "the file sets both a key and a longer key below it, such as a and a.b, so its \
                        values cannot be read by path; read the whole file instead";

/// Parses lines `key=value`, `key: value` or `key value` into a tree of strings.
///
/// A key can have both a value and longer keys, as in `logging.level=info` and
/// `logging.level.web=debug`. One tree cannot have both, so such keys are in separate trees.
pub(super) fn parse(text: &str) -> Result<Content, ParseError> {
    let mut trees = vec![Map::new()];
    let mut path_error = None;
    let mut lines = text.lines().enumerate();
    while let Some((number, first)) = lines.next() {
        let line = first.trim_start_matches(WHITESPACE);
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }

        let mut logical = line.to_owned();
        let mut last = line;
        while continues(last) {
            logical.pop();
            let Some((_, next)) = lines.next() else { break };
            last = next.trim_start_matches(WHITESPACE);
            logical.push_str(last);
        }

        let error = |reason| (number + 1, 1, reason);
        let (key, value) = split(&logical);
        let (key, value) = unescape(key)
            .and_then(|key| Ok((key, unescape(value)?)))
            .map_err(error)?;
        if insert_into_first(&mut trees, &key, &value).map_err(error)? > 0 {
            path_error.get_or_insert(error(NO_PATHS));
        }
    }

    Ok(Content {
        values: trees.into_iter().map(Value::Object).collect(),
        path_error,
    })
}

/// Inserts a property into the first tree that can have it, and returns the tree's index.
fn insert_into_first(
    trees: &mut Vec<Map<String, Value>>,
    key: &str,
    value: &str,
) -> Result<usize, &'static str> {
    for (n, tree) in trees.iter_mut().enumerate() {
        match insert_property(tree, key, value.to_owned()) {
            Err(KEY_CONFLICT) => {}
            inserted => return inserted.map(|()| n),
        }
    }
    let mut tree = Map::new();
    insert_property(&mut tree, key, value.to_owned())?;
    trees.push(tree);
    Ok(trees.len() - 1)
}

const WHITESPACE: [char; 3] = [' ', '\t', '\u{c}'];

/// Whether a line continues on the next one: it ends in an odd number of backslashes.
fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a line into its key and value, which are still escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (matches!(c, '=' | ':') || WHITESPACE.contains(&c));
        escaped = !escaped && c == '\\';
        ends
    });
    let Some(end) = end else { return (line, "") };
    let rest = line[end..].trim_start_matches(WHITESPACE);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (&line[..end], value.trim_start_matches(WHITESPACE))
}

/// Escapes stand for code units of UTF-16. Half of a surrogate pair becomes U+FFFD.
fn unescape(text: &str) -> Result<String, &'static str> {
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let plain = match c {
            '\\' => match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some('u') => {
                    units.push(code_unit(&mut chars)?);
                    continue;
                }
                Some(other) => other,
                None => break,
            },
            other => other,
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    Ok(String::from_utf16_lossy(&units))
}

const INVALID_ESCAPE: &str = "\\u must be followed by the four hexadecimal digits of a character";

fn code_unit(chars: &mut std::str::Chars<'_>) -> Result<u16, &'static str> {
    let digits: String = chars.by_ref().take(4).collect();
    let plain = digits.len() == 4 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    plain
        .then(|| u16::from_str_radix(&digits, 16).ok())
        .flatten()
        .ok_or(INVALID_ESCAPE)
}

/// The error of [`insert_property`] if a key would have both a value and keys below it.
const KEY_CONFLICT: &str = "a key that has a value cannot have keys below it";

/// Inserts a value at a dotted key. As in Java, the last value of a repeated key is used. A key
/// cannot have both a value and keys below it.
pub(crate) fn insert_property(
    tree: &mut Map<String, Value>,
    key: &str,
    value: String,
) -> Result<(), &'static str> {
    if key.split('.').count() > DEPTH_MAX {
        return Err("a key has more than 64 levels");
    }

    let (above, last) = match key.rsplit_once('.') {
        Some((above, last)) => (Some(above), last),
        None => (None, key),
    };
    let mut map = tree;
    for step in above.into_iter().flat_map(|above| above.split('.')) {
        let below = map.entry(step).or_insert_with(|| Value::Object(Map::new()));
        map = below.as_object_mut().ok_or(KEY_CONFLICT)?;
    }

    if map.get(last).is_some_and(Value::is_object) {
        return Err(KEY_CONFLICT);
    }
    map.insert(last.to_owned(), Value::String(value));
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Error;

    fn tree(text: &str) -> Value {
        parse(text).unwrap().into_tree("x").unwrap()
    }

    #[test]
    fn properties_are_parsed_as_in_java() {
        let text = "# comment\n ! comment\n\na=1\n b : two words \nc three\nd\ne\\ f\\=g = h\n\
                    long=one \\\n   two\npath=c:\\\\x\nu=\\u00e9\\t!\nface=\\ud83d\\ude00\nx.y=1\nx.z=2\na=again\n";
        let expected = json!({
            "a": "again", "b": "two words ", "c": "three", "d": "", "e f=g": "h", "long": "one two",
            "path": "c:\\x", "u": "é\t!", "face": "😀", "x": {"y": "1", "z": "2"}
        });
        assert_eq!(tree(text), expected);
        for text in ["a=\\u12", "a=\\u+123"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_key_can_have_a_value_and_longer_keys_but_then_no_paths() {
        for text in ["a=1\na.b=2\n", "a.b=1\na=2\n", "a=1\r\na.b=2\r\na=3"] {
            let content = parse(text).unwrap();
            assert_eq!(content.values().len(), 2, "{text}");
            let error = content.into_tree("x").unwrap_err();
            assert!(
                matches!(error, Error::Unreadable { line: 2, .. }),
                "{error}"
            );
        }
        let values = parse("a=1\na.b=2\na=3").unwrap().into_value();
        assert_eq!(values, json!([{"a": "3"}, {"a": {"b": "2"}}]));
    }
}
