//! Reads the values of YAML documents.

use serde::{Deserialize, de::DeserializeSeed};

use super::{INVALID_MERGE, NOT_YAML, TOO_DEEP, aliases, node::NodeReader};
use crate::documents::{
    content::Content,
    format::ParseError,
    unique_keys::{DUPLICATE_KEY, UniqueKeys},
};

/// Reads all documents of a file. Empty ones are left out.
pub(super) fn read(text: &str) -> Result<Content, ParseError> {
    aliases::check(text)?;
    let mut values = Vec::new();
    for document in serde_yaml_ng::Deserializer::from_str(text) {
        let node = NodeReader::default().deserialize(document);
        values.push(node.map_err(|error| explain(text, &error))?.value);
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

/// The position and the reason of an error.
fn explain(text: &str, error: &serde_yaml_ng::Error) -> ParseError {
    let message = error.to_string();
    let position = |error: &serde_yaml_ng::Error| {
        let at = error.location();
        at.map_or((0, 0), |at| (at.line(), at.column()))
    };
    let (line, column) = position(error);
    if message.contains(DUPLICATE_KEY) {
        // The parser reports the start of the map.
        let (line, column) = find_duplicate_key(text)
            .as_ref()
            .map_or((line, column), position);
        return (line, column, DUPLICATE_KEY);
    }

    let reason = match message {
        message if message.contains("repetition limit") => "too many repeated aliases",
        message if message.contains("recursion limit") || message.contains(TOO_DEEP) => TOO_DEEP,
        message if message.contains(INVALID_MERGE) => INVALID_MERGE,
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
