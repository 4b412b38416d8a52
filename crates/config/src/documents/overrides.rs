//! [`Override`]: a value of one document that has no effect because of another one.

use std::sync::Arc;

use serde_json::Value;

use super::DocumentSet;
use crate::tree;

/// A value of a stored document that a stronger one replaces. Each entry of a list counts separately.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Override {
    /// The path of the value, or of its list.
    pub path: String,
    /// The document that has the value, as `{application}/{document}`.
    pub weaker: Arc<str>,
    /// The document that replaces it.
    pub stronger: Arc<str>,
    /// The entry of a list or map that is lost, as JSON. `None` if only a single value is replaced.
    entry: Option<String>,
}

impl Override {
    /// Whether an entry of a list or map is lost. Otherwise a setting only gets another value.
    pub fn drops_entry(&self) -> bool {
        self.entry.is_some()
    }
}

impl std::fmt::Debug for Override {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            path,
            weaker,
            stronger,
            ..
        } = self;
        write!(f, "{path} of {weaker}, replaced by {stronger}")
    }
}

impl DocumentSet {
    /// The values below a top-level key that stored documents have, and the merged tree lacks.
    pub(crate) fn overrides(&self, key: &str, merged: &Value) -> Vec<Override> {
        let mut all = Vec::new();
        for (id, parsed) in self.0.iter().filter(|(id, _)| id.layer.is_stored()) {
            let Some(own) = parsed.unsealed.get(key) else {
                continue;
            };
            compare(key, own, &merged[key], &mut |path, entry| {
                all.push(Override {
                    path: path.to_owned(),
                    weaker: id.name.clone(),
                    stronger: self.origin(path).unwrap_or_else(|| id.name.clone()),
                    entry,
                });
            });
        }
        all
    }
}

/// Calls `lost` with the path of each part of `own` that `merged` lacks.
fn compare(path: &str, own: &Value, merged: &Value, lost: &mut dyn FnMut(&str, Option<String>)) {
    match (own, merged) {
        (Value::Object(own), Value::Object(merged)) => {
            for (key, own) in own {
                let merged = merged.get(key).unwrap_or(&Value::Null);
                compare(&tree::join(path, key), own, merged, lost);
            }
        }
        (Value::Array(own), Value::Array(merged)) if own != merged => {
            let merged = std::collections::HashSet::<&Value>::from_iter(merged);
            for entry in own.iter().filter(|entry| !merged.contains(entry)) {
                lost(path, Some(entry.to_string()));
            }
        }
        (Value::Array(_), Value::Array(_)) | (Value::Null, _) => {}
        (Value::Object(own), _) if own.is_empty() => {}
        (Value::Object(_) | Value::Array(_), _) => lost(path, Some(own.to_string())),
        _ if own != merged => lost(path, None),
        _ => {}
    }
}
