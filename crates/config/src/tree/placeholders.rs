//! Placeholders: `${key}` and `${key:default}` in strings.
//!
//! They are resolved in the merged tree, so a placeholder in one document can refer to a value in
//! another. With `host: db` and `port: 5432`, the string `pg://${host}:${port}/${name:main}`
//! becomes `pg://db:5432/main`.
//!
//! - A string that consists of one placeholder takes the value with its type, which can be a list
//!   or a map. Within a longer string only strings, numbers and booleans are allowed; `null` is
//!   empty.
//! - The default is a string that can contain placeholders. It is used if the key does not exist or
//!   is `null`.
//! - `$${` stands for a literal `${`.
//!
//! A small document can refer to itself in a way that expands to terabytes. Therefore the size of
//! the result and the depth of nesting are limited.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::{Error, Result, tree};

/// The largest size of a resolved tree: several documents of the largest size.
const RESOLVED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The size that each value counts in addition to its text.
const VALUE_BYTES: usize = 16;

/// The deepest nesting of maps, lists and placeholders together. The parsers allow up to 128
/// levels.
const DEPTH_MAX: usize = 256;

/// Stands for a value that a publisher cannot know: a sealed value, or that of a placeholder which
/// the environment of a service may define. Unicode reserves the character for internal use.
pub(crate) const UNKNOWN: &str = "\u{fdd0}";

/// The tree with all placeholders resolved.
pub(crate) fn resolve(tree: &Value) -> Result<Value> {
    Resolver::new(tree, None).resolve_value("", tree)
}

/// As [`resolve`], but a key that does not exist has a value that begins with [`UNKNOWN`].
pub(crate) fn resolve_known(tree: &Value) -> Result<Value> {
    Resolver::new(tree, Some(UNKNOWN)).resolve_value("", tree)
}

/// The keys that placeholders need and the tree lacks, each with the path of one such placeholder.
pub(crate) fn unresolved_keys(tree: &Value) -> BTreeMap<String, String> {
    let mut resolver = Resolver::new(tree, Some(UNKNOWN));
    let _reported_elsewhere = resolver.resolve_value("", tree);
    resolver.unresolved
}

struct Resolver<'a> {
    tree: &'a Value,
    /// The default of placeholders that have none.
    missing: Option<&'static str>,
    /// The keys that are being resolved, outermost first. A key that is already among them is a
    /// cycle.
    chain: Vec<String>,
    depth: usize,
    bytes: usize,
    /// See [`unresolved_keys`].
    unresolved: BTreeMap<String, String>,
}

/// A part of a string.
enum Part<'a> {
    Literal(&'a str),
    Placeholder {
        key: &'a str,
        default: Option<&'a str>,
    },
}

impl<'a> Resolver<'a> {
    fn new(tree: &'a Value, missing: Option<&'static str>) -> Self {
        Self {
            tree,
            missing,
            chain: Vec::new(),
            depth: 0,
            bytes: 0,
            unresolved: BTreeMap::new(),
        }
    }

    fn resolve_value(&mut self, path: &str, value: &Value) -> Result<Value> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Error::TooMuch {
                what: "levels of nesting",
                actual: self.depth,
                limit: DEPTH_MAX,
            });
        }
        self.add_bytes(VALUE_BYTES)?;

        let resolved = match value {
            Value::String(text) => self.resolve_text(path, text)?,
            Value::Array(list) => {
                let steps = list.iter().enumerate();
                let list: Result<Vec<_>> = steps
                    .map(|(n, item)| self.resolve_value(&tree::join(path, &n.to_string()), item))
                    .collect();
                Value::Array(list?)
            }
            Value::Object(map) => {
                let mut resolved = Map::new();
                for (key, item) in map {
                    self.add_bytes(key.len())?;
                    resolved.insert(
                        key.clone(),
                        self.resolve_value(&tree::join(path, key), item)?,
                    );
                }
                Value::Object(resolved)
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        };
        self.depth -= 1;
        Ok(resolved)
    }

    fn resolve_text(&mut self, path: &str, text: &str) -> Result<Value> {
        self.add_bytes(text.len())?;
        if !text.contains("${") {
            return Ok(Value::String(text.to_owned()));
        }

        let parts = parse(text).map_err(|reason| Error::BadPlaceholder {
            path: path.to_owned(),
            reason,
        })?;
        if let [Part::Placeholder { key, default }] = parts[..] {
            return self.resolve_placeholder(path, key, default);
        }

        let mut joined = String::new();
        for part in parts {
            match part {
                Part::Literal(plain) => joined.push_str(plain),
                Part::Placeholder { key, default } => {
                    match self.resolve_placeholder(path, key, default)? {
                        Value::String(text) => joined.push_str(&text),
                        Value::Bool(flag) => joined.push_str(&flag.to_string()),
                        Value::Number(number) => joined.push_str(&number.to_string()),
                        Value::Null => {}
                        Value::Array(_) | Value::Object(_) => {
                            return Err(Error::BadPlaceholder {
                                path: path.to_owned(),
                                reason: "a list or a map cannot be part of a string",
                            });
                        }
                    }
                }
            }
        }
        self.add_bytes(joined.len())?;
        Ok(Value::String(joined))
    }

    fn resolve_placeholder(
        &mut self,
        path: &str,
        key: &str,
        default: Option<&str>,
    ) -> Result<Value> {
        if self.chain.iter().any(|outer| outer == key) {
            let from = self.chain.iter().skip_while(|outer| *outer != key);
            let mut chain: Vec<_> = from.map(String::as_str).collect();
            chain.push(key);
            return Err(Error::Cycle {
                chain: chain.join(" -> "),
            });
        }

        let found = tree::lookup(self.tree, key).filter(|value| !value.is_null());
        match (found, default.or(self.missing)) {
            (Some(found), _) => {
                self.chain.push(key.to_owned());
                let value = self.resolve_value(key, found)?;
                self.chain.pop();
                Ok(value)
            }
            // The key tells the unknown values of a document apart.
            (None, Some(UNKNOWN)) => {
                self.unresolved.insert(key.to_owned(), path.to_owned());
                Ok(Value::String(format!("{UNKNOWN}{key}")))
            }
            (None, Some(default)) => self.resolve_value(path, &Value::String(default.to_owned())),
            (None, None) => Err(Error::Unresolved {
                path: path.to_owned(),
                key: key.to_owned(),
            }),
        }
    }

    fn add_bytes(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        if self.bytes <= RESOLVED_BYTES_MAX {
            return Ok(());
        }
        Err(Error::TooMuch {
            what: "bytes in the configuration after replacing its placeholders",
            actual: self.bytes,
            limit: RESOLVED_BYTES_MAX,
        })
    }
}

fn parse(text: &str) -> Result<Vec<Part<'_>>, &'static str> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find("${") {
        if rest[..at].ends_with('$') {
            parts.push(Part::Literal(&rest[..at - 1]));
            parts.push(Part::Literal("${"));
            rest = &rest[at + 2..];
            continue;
        }
        if at > 0 {
            parts.push(Part::Literal(&rest[..at]));
        }

        let inner = &rest[at + 2..];
        let end = closing_brace(inner).ok_or("`${` without `}`")?;
        let (key, default) = match inner[..end].split_once(':') {
            Some((key, default)) => (key.trim(), Some(default)),
            None => (inner[..end].trim(), None),
        };
        if key.is_empty() || key.contains("${") {
            return Err("`${` must be followed by the name of a key");
        }
        parts.push(Part::Placeholder { key, default });
        rest = &inner[end + 1..];
    }

    if !rest.is_empty() {
        parts.push(Part::Literal(rest));
    }
    Ok(parts)
}

/// The position of the `}` that ends a placeholder. Nested placeholders are skipped.
fn closing_brace(inner: &str) -> Option<usize> {
    let bytes = inner.as_bytes();
    let mut open = 1;
    for (at, byte) in bytes.iter().enumerate() {
        match byte {
            b'{' if at > 0 && bytes[at - 1] == b'$' => open += 1,
            b'}' => open -= 1,
            _ => {}
        }
        if open == 0 {
            return Some(at);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn placeholders_keep_the_type_of_their_value() {
        let tree = json!({
            "host": "db", "port": 5432, "on": true, "hosts": ["a", "${host}"],
            "url": "pg://${host}:${ port }/${name:main}", "same": "${port}", "all": "${hosts}",
            "deep": {"ref": "${hosts.1}"}, "nested": "${missing:${also.missing:${host}}}",
            "escaped": "$${host} costs $5", "empty": "${missing:}", "colons": "${missing:a:b}", "null": null,
            "of_null": "${null:default}"
        });

        assert_eq!(
            resolve(&tree).unwrap(),
            json!({
                "host": "db", "port": 5432, "on": true, "hosts": ["a", "db"],
                "url": "pg://db:5432/main", "same": 5432, "all": ["a", "db"],
                "deep": {"ref": "db"}, "nested": "db",
                "escaped": "${host} costs $5", "empty": "", "colons": "a:b", "null": null, "of_null": "default"
            })
        );
    }

    #[test]
    fn errors_name_the_keys_of_a_cycle() {
        let cases = [
            (json!({"a": "${a}"}), "a -> a"),
            (
                json!({"a": "x${b}", "b": "${c}", "c": "${b}"}),
                "b -> c -> b",
            ),
            (json!({"a": {"b": "${a}"}}), "a -> a"),
            (json!({"a": "${x:${a}}"}), "a -> a"),
        ];

        for (tree, chain) in cases {
            let error = resolve(&tree).unwrap_err();
            assert_eq!(
                error,
                Error::Cycle {
                    chain: chain.to_owned()
                },
                "{tree}"
            );
        }
    }

    #[test]
    fn unresolvable_placeholders_are_refused() {
        for text in [
            "${missing}",
            "${",
            "${}",
            "${a",
            "x ${list} y",
            "${${key}}",
            "${:default}",
        ] {
            let tree = json!({"at": {"here": text}, "list": [1], "key": "list"});
            let error = resolve(&tree).unwrap_err();
            assert!(
                error.to_string().starts_with("at.here: "),
                "{text}: {error}"
            );
            assert_eq!(error.reason(), "CONFIG_UNRESOLVED");
        }
    }

    #[test]
    fn expansion_is_limited() {
        for seed in ["", "lol"] {
            let mut map = Map::from_iter([("k0".to_owned(), json!(seed))]);
            for n in 1..100 {
                let twice = format!("${{k{0}}}${{k{0}}}", n - 1);
                map.insert(format!("k{n}"), json!(twice));
            }
            let error = resolve(&Value::Object(map)).unwrap_err();
            assert_eq!(error.reason(), "CONFIG_TOO_LARGE", "{error}");
        }
    }
}
