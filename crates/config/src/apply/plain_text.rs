//! Finds settings in documents that are read as plain text, where they have no effect.
//!
//! Plain text itself is no mistake: a placeholder such as `${banner.txt}` can refer to it.

use super::reader::Warning;
use crate::{
    Format, Layer,
    documents::{Document, DocumentSet},
};

const MESSAGE: &str = "this document is read as plain text, so its settings have no effect: \
                       publish it with a format, or with a name that ends in .yaml, .toml, .json \
                       or .properties";

/// One warning for each stored document of plain text that looks like settings.
pub(super) fn unread_settings(documents: &DocumentSet) -> impl Iterator<Item = Warning> {
    let all = documents.0.values();
    let defaults = all.clone();
    let defaults = defaults.filter(|parsed| parsed.document.id.layer == Layer::Defaults);
    let defaults = defaults.filter_map(|parsed| parsed.tree.as_object());
    let known_keys: Vec<_> = defaults.flat_map(|map| map.keys()).collect();
    all.map(|parsed| &*parsed.document)
        .filter(|document| document.id.layer.is_stored() && document.format == Format::Text)
        .filter(move |document| looks_like_settings(document, &known_keys))
        .map(|document| Warning {
            document: Some(document.id.name.clone()),
            path: document.id.short_name().to_owned(),
            message: MESSAGE.to_owned(),
            is_advice: false,
        })
}

/// Whether a text sets one of the known keys in some format. Any key counts in a document of the
/// application itself, unless its name says that it is text.
fn looks_like_settings(document: &Document, known_keys: &[&String]) -> bool {
    let name = document.id.short_name();
    let is_meant_as_text = Format::of_file(name) == Some(Format::Text) || !document.id.is_own();
    let is_known = |key: &String| {
        let first = key.split('.').next().unwrap_or_default();
        let mut known_keys = known_keys.iter();
        known_keys.any(|known| known.eq_ignore_ascii_case(first))
    };

    // JSON is also YAML.
    let formats = [Format::Yaml, Format::Toml, Format::Properties];
    formats.into_iter().any(|format| {
        let Ok(content) = format.parse(name, &document.bytes) else {
            return false;
        };
        let maps = content.values().iter().filter_map(|map| map.as_object());
        let mut entries = maps.flatten();
        match format {
            // Every line of prose is a property, so only dotted keys count.
            Format::Properties => entries.any(|(key, value)| is_known(key) && value.is_object()),
            _ => entries.any(|(key, _)| is_known(key) || !is_meant_as_text),
        }
    })
}
