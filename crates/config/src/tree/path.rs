//! Looking up values by path.

use serde_json::Value;

/// The value at a path; the empty path is the whole tree.
pub(crate) fn lookup<'a>(tree: &'a Value, path: &str) -> Option<&'a Value> {
    if path.is_empty() {
        return Some(tree);
    }

    match tree {
        Value::Object(map) => {
            if let Some(value) = map.get(path) {
                return Some(value);
            }
            let (first, rest) = path.split_once('.')?;
            lookup(map.get(first)?, rest)
        }
        Value::Array(list) => {
            let (first, rest) = path.split_once('.').unwrap_or((path, ""));
            lookup(list.get(first.parse::<usize>().ok()?)?, rest)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}

/// Appends a key to a path.
pub(crate) fn join(path: &str, step: &str) -> String {
    if path.is_empty() {
        return step.to_owned();
    }
    format!("{path}.{step}")
}

/// The paths above a path, nearest first, without the empty one.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('.').map(|(end, _)| &path[..end])
}

/// The type of a value, as errors name it.
pub(crate) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "nothing",
        Value::Bool(_) => "a boolean",
        Value::Number(number) if number.is_f64() => "a number",
        Value::Number(_) => "an integer",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "a map",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_select_keys_and_list_items() {
        let tree = json!({"a": {"b": [{"c": 1}, {"c": 2}]}, "motd.txt": "hello"});
        assert_eq!(lookup(&tree, "a.b.1.c"), Some(&json!(2)));
        assert_eq!(lookup(&tree, "motd.txt"), Some(&json!("hello")));
        assert_eq!(lookup(&tree, ""), Some(&tree));
        for missing in ["a.c", "a.b.2", "a.b.x", "a.b.0.c.d", "motd"] {
            assert_eq!(lookup(&tree, missing), None, "{missing}");
        }
    }
}
