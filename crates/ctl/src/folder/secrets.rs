//! Secrets that concern several documents of a folder.

use std::collections::{BTreeSet, HashMap};

use anyhow::{Result, ensure};
use catena_config::DocumentName;
use catena_util::secrets::document::find;

/// The start of a sealed value.
const SEALED: &str = "enc:v1:";

/// A shorter text after [`SEALED`] is an example, and has no room for a nonce and a tag.
const SEALED_CHARS_MIN: usize = 38;

/// The keys whose values fill the placeholders in secrets: `db` for `password: ${db}`.
#[derive(Default)]
pub(super) struct SecretKeys(BTreeSet<String>);

impl SecretKeys {
    pub(super) fn of<'a>(contents: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut keys = BTreeSet::new();
        for text in contents.into_iter().map(String::from_utf8_lossy) {
            if !text.contains("${") {
                continue;
            }
            for secret in find(&text) {
                // A secret in the flow style of YAML ends before the placeholder's brace.
                let starts = text[secret.clone()].match_indices("${");
                let rests = starts.map(|(start, _)| &text[secret.start + start + 2..]);
                keys.extend(rests.filter_map(|it| Some(it.split_once([':', '}'])?.0.to_owned())));
            }
        }
        Self(keys)
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.0.contains(path)
    }

    /// Whether a document has one of the keys, with a value that is not sealed.
    pub(super) fn has_plain_value_in(&self, tree: &serde_json::Value) -> bool {
        let value = |key: &String| key.split('.').try_fold(tree, |tree, part| tree.get(part));
        let mut texts = self.0.iter().filter_map(|key| value(key)?.as_str());
        texts.any(|text| !text.starts_with(SEALED) && !text.contains("${"))
    }
}

/// The document of each sealed value. It opens in no other, and that can be seen without its key.
#[derive(Default)]
pub(super) struct SealedValues(HashMap<String, DocumentName>);

impl SealedValues {
    /// Fails if another document has one of the sealed values in this one.
    pub(super) fn add(&mut self, name: &DocumentName, content: &[u8]) -> Result<()> {
        let text = String::from_utf8_lossy(content);
        let lines = text.lines().filter(|it| !it.trim_start().starts_with('#'));
        for rest in lines.flat_map(|line| line.split(SEALED).skip(1)) {
            let is_end = |it: char| it.is_whitespace() || "\"',]}".contains(it);
            let value = rest.split(is_end).next().unwrap_or_default();
            if value.len() < SEALED_CHARS_MIN {
                continue;
            }
            let first = self
                .0
                .entry(value.to_owned())
                .or_insert_with(|| name.clone());
            ensure!(
                first == name,
                "{name} has the same sealed value as {first}, but a sealed value opens only in the namespace and \
                 the document for which it was made: run `catena ctl config seal` for its new place, or add --force if it was made for this one"
            );
        }
        Ok(())
    }
}
