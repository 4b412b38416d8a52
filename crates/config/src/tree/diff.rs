//! Comparing two trees.

use std::fmt;

use serde_json::Value;

use super::join;

/// A difference between two trees. `Debug` omits the values.
#[derive(Clone, PartialEq, serde::Serialize)]
pub struct Difference {
    /// The path of the value.
    pub path: String,
    /// The value in the first tree; `None` if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Value>,
    /// The value in the second tree; `None` if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Value>,
}

impl fmt::Debug for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Difference")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

/// The differences between two trees, sorted by path. Lists are compared as wholes, just as they
/// are replaced as wholes when merged.
pub(crate) fn differences(before: &Value, after: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    compare(String::new(), Some(before), Some(after), &mut found);
    found
}

fn compare(
    path: String,
    before: Option<&Value>,
    after: Option<&Value>,
    found: &mut Vec<Difference>,
) {
    if before == after {
        return;
    }

    let (Some(Value::Object(old)), Some(Value::Object(new))) = (before, after) else {
        return found.push(Difference {
            path,
            before: before.cloned(),
            after: after.cloned(),
        });
    };

    let mut keys: Vec<_> = old.keys().chain(new.keys()).collect();
    keys.sort_unstable();
    keys.dedup();
    for key in keys {
        compare(join(&path, key), old.get(key), new.get(key), found);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences_have_added_removed_and_changed_paths() {
        let before = json!({"same": 1, "gone": true, "deep": {"n": 1}});
        let after = json!({"same": 1, "came": [1], "deep": {"n": 2}});
        let found = differences(&before, &after);
        let paths: Vec<_> = found.iter().map(|difference| &*difference.path).collect();
        assert_eq!(paths, ["came", "deep.n", "gone"]);
        assert_eq!(found[1].before, Some(json!(1)));
        assert_eq!(found[2].after, None);
        assert!(!format!("{found:?}").contains("before"));
    }
}
