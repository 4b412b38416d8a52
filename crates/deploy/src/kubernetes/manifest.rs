//! [`Manifest`]: a file with objects of Kubernetes.

use anyhow::Result;
use serde_json::Value;

pub(super) const SEPARATOR: &str = "---\n";

pub(super) struct Manifest {
    /// The lines at the top of the file, without `#`.
    pub(super) comment: String,
    pub(super) objects: Vec<Value>,
}

impl Manifest {
    pub(super) fn to_yaml(&self) -> Result<String> {
        let mut text = String::new();
        for line in self.comment.lines() {
            text += &format!("# {line}\n");
        }

        let documents: Vec<String> = self.objects.iter().map(document).collect::<Result<_>>()?;
        Ok(text + &documents.join(SEPARATOR))
    }
}

/// The serialiser writes YAML 1.2, and cannot be told to quote a string. Kubernetes reads YAML 1.1,
/// in which the namespace `no` would be a boolean. Such an object is written in JSON's syntax,
/// which both versions read alike.
fn document(object: &Value) -> Result<String> {
    if is_ambiguous(object) {
        Ok(format!("{object:#}\n"))
    } else {
        Ok(serde_yaml_ng::to_string(object)?)
    }
}

fn is_ambiguous(value: &Value) -> bool {
    match value {
        Value::String(text) => {
            let booleans = ["y", "n", "yes", "no", "on", "off"];
            let is_boolean = booleans.iter().any(|word| text.eq_ignore_ascii_case(word));
            // For example 1_000, 1:30 or a date.
            let can_be_number = text.starts_with(|c: char| c.is_ascii_digit())
                && text.contains(['_', ':', '-'])
                && !text.contains('/');
            is_boolean || can_be_number
        }
        Value::Array(items) => items.iter().any(is_ambiguous),
        Value::Object(fields) => fields.values().any(is_ambiguous),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// A quantity in thousandths, such as `250m`.
pub(super) fn quantity(value: f64) -> String {
    format!("{:.0}m", value * 1000.0)
}
