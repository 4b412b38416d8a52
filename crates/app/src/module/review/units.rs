//! Values that are valid, but were probably meant in another unit or sense.

use serde_json::Value;

/// Few instances have this many cores, and Kubernetes' targets for CPU are percentages.
const CORES_AMBIGUOUS: f64 = 10.0;

/// A timeout of this many minutes probably lacks the `s` of `ms`.
const MINUTES_AMBIGUOUS: f64 = 100.0;

/// A limit of up to this many bytes probably lacks its unit.
const BYTES_AMBIGUOUS: f64 = 100.0;

/// Checks the values in a table of a document.
pub(super) fn warnings(table: &str, tree: &Value) -> Vec<String> {
    let mut warnings = Vec::new();
    check(table, &tree[table], &mut warnings);
    warnings
}

fn check(path: &str, value: &Value, warnings: &mut Vec<String>) {
    let mut below = |key: &dyn std::fmt::Display, it| check(&format!("{path}.{key}"), it, warnings);
    let text = match value {
        Value::Object(map) => return map.iter().for_each(|(key, it)| below(key, it)),
        Value::Array(list) if list.is_empty() && path.ends_with(".scopes") => {
            return warnings.push(format!("{path}: an empty list admits every valid token"));
        }
        Value::Array(list) if list.is_empty() && path.ends_with(".methods") => {
            return warnings.push(format!("{path}: an empty list means all methods"));
        }
        Value::Array(list) => return (0..).zip(list).for_each(|(index, it)| below(&index, it)),
        Value::String(text) => text.trim().to_owned(),
        other => other.to_string(),
    };

    let key = path.rsplit('.').next().unwrap_or(path);
    warnings.extend(doubt(key, &text).map(|doubt| format!("{path}: {doubt}")));
}

fn doubt(key: &str, text: &str) -> Option<String> {
    let number: f64 = text.trim_end_matches('m').parse().ok()?;
    let is_time = key.ends_with("timeout") || key == "window";
    match text.ends_with('m') {
        false if key == "cpu" && number >= CORES_AMBIGUOUS => Some(format!(
            "this means {number} cores for each instance: write {number}% for a share of one core, \
             or {number}m for thousandths"
        )),
        false if key.contains("bytes") && number <= BYTES_AMBIGUOUS => Some(format!(
            "this means {number} bytes: write the unit, as in {number}B or {number}MiB"
        )),
        true if is_time && number >= MINUTES_AMBIGUOUS => Some(format!(
            "this means {number} minutes: write {number}min or {number}ms"
        )),
        _ => None,
    }
}
