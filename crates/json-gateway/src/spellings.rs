//! Spellings of values that Go's `protojson` reads, and `prost-reflect` does not: base64 with line
//! breaks, as the command `base64` writes it, and integers such as `"1e3"` and `"1.0"`.

use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;

/// Up to this value, a float represents every integer.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

/// Rewrites the values in the JSON of a message in their usual spelling.
pub(crate) fn normalize(message: &MessageDescriptor, json: &mut Value) {
    for (name, value) in json.as_object_mut().into_iter().flatten() {
        let field = message.get_field_by_json_name(name);
        if let Some(field) = field.or_else(|| message.get_field_by_name(name)) {
            normalize_value(&field.kind(), value);
        }
    }
}

fn normalize_value(kind: &Kind, value: &mut Value) {
    match (kind, value) {
        (_, Value::Array(items)) => items.iter_mut().for_each(|it| normalize_value(kind, it)),
        (Kind::Message(message), value) => normalize(message, value),
        (Kind::Bytes, Value::String(text)) => text.retain(|it| !matches!(it, '\r' | '\n')),
        (Kind::Int64 | Kind::Uint64, Value::String(text)) => {
            if let Ok(number) = serde_json::from_str::<f64>(text)
                && number.fract() == 0.0
                && number.abs() < EXACT_MAX
            {
                *text = (number as i64).to_string();
            }
        }
        _ => {}
    }
}
