//! [`Reader`] and [`Parser`]: reading the whole configuration with code of the program.

use std::{cell::RefCell, collections::BTreeSet, fmt, sync::Arc};

use catena_text::printable;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Snapshot, plain_text::unread_settings};
use crate::{
    Error, Format, Result,
    documents::ParsedDocument,
    error::{EXPLAINED, UNKNOWN_KEY, display_path},
    tree,
};

/// The most warnings of one run of a parser. Each is logged and reported to the store.
const WARNINGS_MAX: usize = 64;

/// Reads a program's settings from its configuration. An error rejects the configuration.
///
/// A parser must be fast and deterministic, and must not use its [`Config`](crate::Config). It is
/// also called for configurations that never take effect.
pub type Parser<T> = Arc<dyn Fn(&Reader<'_>) -> Result<T> + Send + Sync>;

/// The merged configuration, as a [`Parser`] sees it.
///
/// Messages are logged and sent to clients, so they must not contain confidential values.
pub struct Reader<'a> {
    snapshot: &'a Snapshot,
    warnings: RefCell<BTreeSet<Warning>>,
}

/// A setting that has no effect, or not the intended one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Warning {
    /// The document that has the setting, if that is known.
    pub(crate) document: Option<Arc<str>>,
    pub(crate) path: String,
    pub(crate) message: String,
    /// Whether a document may be published with it.
    pub(crate) is_advice: bool,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {}",
            display_path(&self.path),
            printable(&self.message)
        )
    }
}

impl Reader<'_> {
    /// The value at a path, as [`Config::get`](crate::Config::get) returns it. The empty path is
    /// the whole configuration.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.snapshot.documents.check_path(path)?;
        self.snapshot.documents.read(&self.snapshot.tree, path)
    }

    /// Like [`get`](Self::get), in the configuration of the [`Companion`](crate::Companion). `None` without one.
    #[doc(hidden)]
    pub fn get_of_companion<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>> {
        let Some(companion) = &self.snapshot.companion else {
            return Ok(None);
        };
        companion.documents.check_path(path)?;
        if tree::lookup(&companion.tree, path).is_some_and(contains_unknown) {
            return Err(self.invalid(path, "has a placeholder without a value"));
        }
        companion.documents.read(&companion.tree, path)
    }

    /// The error for the value at a path. It is displayed as `PATH: MESSAGE`.
    pub fn invalid(&self, path: &str, message: impl Into<String>) -> Error {
        Error::explained(path, message.into())
    }

    /// Warns about the value at a path. The configuration still takes effect. The warning is logged
    /// once, and reported to the store with the document that sets the path.
    pub fn warn(&self, path: &str, message: impl Into<String>) {
        self.add_warning(path, message.into(), false);
    }

    /// Like [`warn`](Self::warn), for a value that can be intended. Its publication is not refused.
    pub fn advise(&self, path: &str, message: impl Into<String>) {
        self.add_warning(path, message.into(), true);
    }

    fn add_warning(&self, path: &str, message: String, is_advice: bool) {
        let mut warnings = self.warnings.borrow_mut();
        if warnings.len() < WARNINGS_MAX && !is_unknown(tree::lookup(&self.snapshot.tree, path)) {
            warnings.insert(Warning {
                document: self.snapshot.documents.origin(path),
                path: path.to_owned(),
                message,
                is_advice,
            });
        }
    }

    /// The name of the strongest document that sets a path.
    #[doc(hidden)]
    pub fn document_of(&self, path: &str) -> Option<Arc<str>> {
        self.snapshot.documents.origin(path)
    }

    /// The top-level keys, as written, of the stored documents of this application and its profile,
    /// in alphabetical order. Documents of `_shared` and plain text are left out.
    pub fn own_keys(&self) -> Vec<String> {
        own_keys(self.snapshot)
    }

    /// Runs a parser, and ignores errors about values that only the service knows: see
    /// [`tree::UNKNOWN`].
    pub(crate) fn check_known_values(&self, parser: &Parser<()>) -> Result<()> {
        match parser(self) {
            Err(error) if self.may_depend_on_unknown_value(&error) => {}
            checked => return checked,
        }

        // The parser has stopped at such a value. Without them, it may find faults in the rest.
        let known = Snapshot {
            documents: self.snapshot.documents.clone(),
            tree: without_unknown(&self.snapshot.tree),
            companion: None,
        };

        match run(parser, &known) {
            // Only errors about the form of a single value are independent of the missing values.
            Err(error @ Error::Mistyped { found, .. })
                if found != EXPLAINED && !self.may_depend_on_unknown_value(&error) =>
            {
                Err(error)
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn may_depend_on_unknown_value(&self, error: &Error) -> bool {
        let tree = &self.snapshot.tree;
        let path = match error {
            Error::Mistyped { found, .. } if *found == UNKNOWN_KEY => return false,
            Error::Mistyped { path, .. } | Error::Missing { path } => path,
            Error::Refused(violations) => violations.first().map_or("", |first| &first.path),
            _ => "",
        };
        tree::lookup(tree, path).is_some_and(contains_unknown)
            || tree::ancestors(path).any(|above| is_unknown(tree::lookup(tree, above)))
    }
}

impl fmt::Debug for Reader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}

/// Runs a parser. Returns its value and the warnings.
pub(super) fn run<T>(parser: &Parser<T>, snapshot: &Snapshot) -> Result<(T, BTreeSet<Warning>)> {
    let reader = Reader {
        snapshot,
        warnings: RefCell::new(unread_settings(&snapshot.documents).collect()),
    };
    let value = parser(&reader)?;
    Ok((value, reader.warnings.into_inner()))
}

pub(super) fn own_keys(snapshot: &Snapshot) -> Vec<String> {
    let has_own_keys = |parsed: &&ParsedDocument| {
        parsed.document.id.is_own() && parsed.document.format != Format::Text
    };
    let own = snapshot.documents.0.values().filter(has_own_keys);
    let maps = own.filter_map(|parsed| parsed.tree.as_object());
    let keys: BTreeSet<_> = maps.flat_map(|map| map.keys()).collect();
    keys.into_iter().cloned().collect()
}

fn is_unknown(value: Option<&Value>) -> bool {
    let text = value.and_then(Value::as_str);
    text.is_some_and(|text| text.contains(tree::UNKNOWN))
}

fn contains_unknown(value: &Value) -> bool {
    match value {
        Value::Array(list) => list.iter().any(contains_unknown),
        Value::Object(map) => map.values().any(contains_unknown),
        other => is_unknown(Some(other)),
    }
}

/// A tree without the keys whose values are unknown. Items of lists stay, so that paths are kept.
fn without_unknown(value: &Value) -> Value {
    match value {
        Value::Array(list) => list.iter().map(without_unknown).collect(),
        Value::Object(map) => {
            let known = map.iter().filter(|(_, value)| !is_unknown(Some(value)));
            known
                .map(|(key, value)| (key.clone(), without_unknown(value)))
                .collect()
        }
        other => other.clone(),
    }
}
