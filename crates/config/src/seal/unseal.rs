//! Finding sealed values in documents, to unseal, check or mask them.

use serde_json::Value;

use super::{
    Keyring, SealError,
    envelope::{Envelope, FORMAT, MASK, is_sealed},
};
use crate::{Error, Result, tree};

/// Unseals the values in documents.
#[derive(Clone, Default)]
pub(crate) struct Unsealer {
    pub(crate) keys: Keyring,
    /// The namespace of the store's documents.
    pub(crate) ns: String,
    /// Whether this is the check of a publisher, who has neither the keys nor the environment of
    /// the service. Sealed values then become [`tree::UNKNOWN`].
    pub(crate) is_dry_run: bool,
}

impl Unsealer {
    pub(crate) fn dry_run() -> Self {
        Self {
            is_dry_run: true,
            ..Self::default()
        }
    }

    /// Unseals all values in a document's tree. Returns `None` if it has no sealed values.
    ///
    /// `document` is `{app}/{doc}` for a document from the store, otherwise `None`. Secrets are
    /// escaped, so that `${` in them is not resolved as a placeholder.
    pub(crate) fn unseal(&self, document: Option<&str>, tree: &Value) -> Result<Option<Value>> {
        if !contains_sealed(tree) {
            return Ok(None);
        }
        let unseal = |path: &str, envelope: &Envelope<'_>| {
            if self.is_dry_run {
                return Ok(tree::UNKNOWN.into());
            }
            let document = document.ok_or(SealError::NOT_IN_STORE)?;
            let associated_data = format!("{}/{document}/{path}", self.ns);
            let secret = self.keys.unseal(envelope, associated_data)?;
            Ok(Value::String(secret.replace("${", "$${")))
        };
        map_envelopes("", tree, &unseal).map(Some)
    }
}

/// Checks the form of all sealed values in a tree, as far as that is possible without a key.
pub(crate) fn check_envelopes(tree: &Value) -> Result<()> {
    map_envelopes("", tree, &|_, _| Ok(Value::Null)).map(drop)
}

/// A tree with its sealed values masked.
pub(crate) fn mask(tree: &Value) -> Value {
    match tree {
        Value::String(text) if is_sealed(text) => {
            let masked = match Envelope::parse(text) {
                Some(Ok(envelope)) => format!("{FORMAT}{}:{MASK}", envelope.id),
                Some(Err(_)) | None => format!("{FORMAT}{MASK}"),
            };
            Value::String(masked)
        }
        Value::Array(list) => list.iter().map(mask).collect(),
        Value::Object(map) => {
            let entries = map.iter().map(|(key, value)| (key.clone(), mask(value)));
            Value::Object(entries.collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => tree.clone(),
    }
}

pub(crate) fn contains_sealed(tree: &Value) -> bool {
    match tree {
        Value::String(text) => is_sealed(text),
        Value::Array(list) => list.iter().any(contains_sealed),
        Value::Object(map) => map.values().any(contains_sealed),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Replaces each sealed value in a tree.
fn map_envelopes(
    path: &str,
    tree: &Value,
    replace: &impl Fn(&str, &Envelope<'_>) -> Result<Value, SealError>,
) -> Result<Value> {
    Ok(match tree {
        Value::String(text) => match Envelope::parse(text) {
            None => tree.clone(),
            Some(envelope) => {
                let replaced = envelope.and_then(|envelope| replace(path, &envelope));
                replaced.map_err(|fault| Error::Sealed {
                    path: path.to_owned(),
                    fault,
                })?
            }
        },
        Value::Array(list) => {
            let items = list.iter().enumerate();
            let items = items
                .map(|(n, item)| map_envelopes(&tree::join(path, &n.to_string()), item, replace));
            Value::Array(items.collect::<Result<_>>()?)
        }
        Value::Object(map) => {
            let entries = map.iter().map(|(key, value)| {
                Ok((
                    key.clone(),
                    map_envelopes(&tree::join(path, key), value, replace)?,
                ))
            });
            Value::Object(entries.collect::<Result<_>>()?)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => tree.clone(),
    })
}
