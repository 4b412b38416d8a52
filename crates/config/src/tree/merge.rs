//! Merging one tree over another.

use serde_json::Value;

use super::lookup;

/// Merges `stronger` over `tree`: maps are merged key by key, any other value is replaced.
pub(crate) fn merge(tree: &mut Value, stronger: &Value) {
    match (tree, stronger) {
        (Value::Object(tree), Value::Object(entries)) => {
            // The key `a.b` has the same path as `b` in the map `a`, and `lookup` prefers it.
            for (key, weaker) in tree.iter_mut() {
                if key.contains('.')
                    && !entries.contains_key(key)
                    && let Some(value) = lookup(stronger, key)
                {
                    merge(weaker, value);
                }
            }

            for (key, value) in entries {
                match tree.get_mut(key) {
                    Some(weaker) => merge(weaker, value),
                    None => {
                        tree.insert(key.clone(), value.clone());
                    }
                }
            }
        }
        (tree, stronger) => *tree = stronger.clone(),
    }
}

/// Whether `map`, which is a part of the merged `tree`, is a map in several of the layers.
pub(crate) fn is_merged(map: &Value, tree: &Value, mut layers: Vec<&Value>) -> bool {
    layers.retain(|layer| layer.is_object());
    let is_below = |(key, child): (&String, &Value)| {
        is_merged(map, child, layers.iter().map(|layer| &layer[key]).collect())
    };
    let mut children = tree.as_object().into_iter().flatten();
    layers.len() > 1 && (std::ptr::eq(map, tree) || children.any(is_below))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn maps_merge_and_lists_replace() {
        let mut tree = json!({"a": {"x": 1, "y": 2}, "l": [1, 2], "s": "weak", "m": {"k": 1}});
        let stronger = json!({"a": {"y": 3, "z": 4}, "l": [9], "s": {"now": "a map"}, "m": 5});
        merge(&mut tree, &stronger);
        assert_eq!(
            tree,
            json!({"a": {"x": 1, "y": 3, "z": 4}, "l": [9], "s": {"now": "a map"}, "m": 5})
        );
    }

    #[test]
    fn a_key_with_dots_does_not_hide_a_stronger_value() {
        let mut tree = json!({"server.port": 80, "limits.http": {"rate": 1, "burst": 2}});
        let stronger = json!({"server": {"port": "82"}, "limits": {"http": {"rate": 3}}});
        merge(&mut tree, &stronger);
        assert_eq!(lookup(&tree, "server.port"), Some(&json!("82")));
        let limits = json!({"rate": 3, "burst": 2});
        assert_eq!(lookup(&tree, "limits.http"), Some(&limits));
    }
}
