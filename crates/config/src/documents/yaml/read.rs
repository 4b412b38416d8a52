//! Reads the values of YAML documents.

use serde::Deserialize;
use serde_json::{Map, Value};
use serde_yaml_ng::Value as Yaml;

use super::{NOT_YAML, TOO_DEEP, aliases};
use crate::documents::{
    content::Content,
    format::{ParseError, from_float},
    unique_keys::{DUPLICATE_KEY, UniqueKeys},
};

/// The most lists and maps that are keys within each other. Such a key becomes JSON text, whose
/// escapes double with each level.
const KEY_DEPTH_MAX: usize = 3;

/// Reads all documents of a file. Empty ones are left out.
pub(super) fn read(text: &str) -> Result<Content, ParseError> {
    aliases::check(text)?;
    let mut values = Vec::new();
    for document in serde_yaml_ng::Deserializer::from_str(text) {
        let mut document = Yaml::deserialize(document).map_err(|error| explain(text, &error))?;
        document
            .apply_merge()
            .map_err(|_may_quote_content| (0, 0, "a merge key `<<` whose value is no map"))?;
        values.push(from_yaml(document, 0)?);
    }
    values.retain(|value| !value.is_null());
    Ok(match values.len() {
        0 | 1 => Content::of(values.pop().unwrap_or_default()),
        _ => Content {
            values,
            path_error: Some((
                0,
                0,
                "several YAML documents in one file cannot be read by path; read the whole file",
            )),
        },
    })
}

/// Converts a value that is within `key_depth` keys.
fn from_yaml(value: Yaml, key_depth: usize) -> Result<Value, ParseError> {
    Ok(match value {
        Yaml::Null => Value::Null,
        Yaml::Bool(flag) => flag.into(),
        Yaml::Number(number) => from_yaml_number(&number),
        Yaml::String(text) => text.into(),
        Yaml::Sequence(list) => {
            let items = list.into_iter().map(|item| from_yaml(item, key_depth));
            Value::Array(items.collect::<Result<_, _>>()?)
        }
        Yaml::Mapping(_) if key_depth > KEY_DEPTH_MAX => return Err((0, 0, TOO_DEEP)),
        Yaml::Mapping(map) => {
            let mut entries = Map::new();
            for (key, value) in map {
                let key = key_text(from_yaml(key, key_depth + 1)?);
                entries.insert(key, from_yaml(value, key_depth)?);
            }
            Value::Object(entries)
        }
        Yaml::Tagged(tagged) => from_yaml(tagged.value, key_depth)?,
    })
}

fn from_yaml_number(number: &serde_yaml_ng::Number) -> Value {
    let whole = number.as_u64().map(Value::from);
    let whole = whole.or_else(|| number.as_i64().map(Value::from));
    whole.unwrap_or_else(|| from_float(number.as_f64().unwrap_or(f64::NAN)))
}

/// A key as a string. Lists and maps, which YAML allows as keys, become JSON.
fn key_text(key: Value) -> String {
    match key {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

/// The position and the reason of an error.
fn explain(text: &str, error: &serde_yaml_ng::Error) -> ParseError {
    let message = error.to_string();
    let position = |error: &serde_yaml_ng::Error| {
        let at = error.location();
        at.map_or((0, 0), |at| (at.line(), at.column()))
    };
    let (line, column) = position(error);
    if message.contains("duplicate entry") {
        // The parser reports the start of the map.
        let (line, column) = find_duplicate_key(text)
            .as_ref()
            .map_or((line, column), position);
        return (line, column, DUPLICATE_KEY);
    }
    let reason = match message {
        message if message.contains("repetition limit") => "too many repeated aliases",
        message if message.contains("recursion limit") => TOO_DEEP,
        _ => NOT_YAML,
    };
    (line, column, reason)
}

/// The error at the second occurrence of a key.
fn find_duplicate_key(text: &str) -> Option<serde_yaml_ng::Error> {
    let mut documents = serde_yaml_ng::Deserializer::from_str(text);
    let error = documents.find_map(|document| UniqueKeys::deserialize(document).err())?;
    error.to_string().contains(DUPLICATE_KEY).then_some(error)
}
