//! Replaces the values that a publisher cannot know: sealed values, and placeholders for the gateway's
//! environment.
//!
//! A document with `url: ${SHOP}` must be checked like any other. So each such value gets a valid
//! stand-in, which is the same for the same placeholder.

use std::hash::{DefaultHasher, Hash, Hasher};

use catena_config::center::invariant::is_unknown;
use serde_json::{Value, json};

/// The value of the setting `key`, with stand-ins. Unknown settings that no check reads are left out.
pub(super) fn with_stand_ins(key: &str, value: &Value) -> Option<Value> {
    match value {
        Value::String(text) if is_unknown(text) => stand_in(key, text),
        Value::Array(items) => Some(
            items
                .iter()
                .filter_map(|item| with_stand_ins(key, item))
                .collect(),
        ),
        Value::Object(entries) => {
            let has_names_as_keys = matches!(key, "headers" | "cookies");
            let entries = entries.iter().filter_map(|(name, value)| {
                let key = if has_names_as_keys { key } else { name };
                Some((name.clone(), with_stand_ins(key, value)?))
            });
            Some(Value::Object(entries.collect()))
        }
        known => Some(known.clone()),
    }
}

fn stand_in(key: &str, text: &str) -> Option<Value> {
    let number = number_of(text);
    let word = format!("unknown-{number:x}");
    Some(match key {
        "service" | "services" | "name" | "scopes" | "headers" | "cookies" | "header" => {
            json!(word)
        }
        "host" | "hosts" => json!(format!("{word}.invalid")),
        "url" => json!(format!("http://{word}.invalid/{}", path_of(text, 3))),
        "path" | "rewrite" | "folder" | "redirect" => {
            json!(format!(
                "/{}",
                path_of(text, usize::from(text.starts_with('/')))
            ))
        }
        "allow" | "deny" | "exempt" => json!(format!(
            "2001:db8::{:x}:{:x}",
            number >> 16,
            number & 0xffff
        )),
        "auth-request" => json!({"service": word, "path": "/"}),
        "grpc" => json!(format!("unknown.Service/M{number}")),
        "limits" | "rate" => json!("1/s"),
        "status" => json!(403),
        _ => return None,
    })
}

/// The segments of a text after the first ones, with a word for each that is unknown.
fn path_of(text: &str, skipped: usize) -> String {
    let known = |segment: &str| {
        if is_unknown(segment) {
            format!("unknown-{:x}", number_of(segment))
        } else {
            segment.to_owned()
        }
    };
    let segments: Vec<_> = text.split('/').skip(skipped).map(known).collect();
    segments.join("/")
}

fn number_of(text: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish() as u32
}
