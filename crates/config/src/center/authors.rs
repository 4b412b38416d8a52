//! Who has published and deleted a document.
//!
//! [`Meta::author`] is any text that a client has sent. The program that has authenticated the client
//! adds a [`VerifiedAuthor`], which is stored in the same JSON object.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Attributes;
use crate::Meta;

/// An identity whose credentials were checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", content = "name", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum VerifiedAuthor {
    /// The subject of a token.
    Account(String),
    /// The URI or the common name of a client certificate.
    Certificate(String),
    /// A user of the store who has logged in with a password.
    StoreUser(String),
}

impl fmt::Display for VerifiedAuthor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(name) => f.write_str(name),
            Self::Certificate(name) => write!(f, "certificate:{name}"),
            Self::StoreUser(name) => write!(f, "store-user:{name}"),
        }
    }
}

/// A version in the history of a document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryEntry {
    /// The metadata. Version 0 stands for content that another program wrote before any publication.
    #[serde(flatten)]
    pub meta: Meta,
    /// Who published the version; `None` if nobody has verified that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified_author: Option<VerifiedAuthor>,
    /// The deletions between this version and the next one, latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deletions: Vec<Deletion>,
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Attributes::is_empty")]
    pub attributes: Attributes,
}

/// The deletion of a document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Deletion {
    /// The last version that was published before; 0 for none.
    pub version: u64,
    /// The time, in milliseconds since 1970.
    pub at_ms: u64,
    /// The name that the client has claimed.
    pub author: String,
    /// The apply that has deleted the document, with its comment. Otherwise empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    /// Who deleted the document; `None` if nobody has verified that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified_author: Option<VerifiedAuthor>,
}

impl HistoryEntry {
    pub(super) fn new(meta: Meta, verified_author: Option<VerifiedAuthor>) -> Self {
        Self {
            meta,
            verified_author,
            deletions: Vec::new(),
            attributes: Attributes::new(),
        }
    }

    /// Reads the value of a metadata key, or the first line of a version in the history.
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value.split(|byte| *byte == b'\n').next()?).ok()
    }

    /// The author for display, such as `bob (claims "alice")`.
    pub fn shown_author(&self) -> String {
        show(self.verified_author.as_ref(), &self.meta.author)
    }
}

impl Deletion {
    /// The author for display, as in [`HistoryEntry::shown_author`].
    pub fn shown_author(&self) -> String {
        show(self.verified_author.as_ref(), &self.author)
    }
}

pub(super) fn show(verified: Option<&VerifiedAuthor>, claim: &str) -> String {
    let name = verified.map_or_else(|| "unverified".to_owned(), ToString::to_string);
    match claim.is_empty() || claim == name {
        true => name,
        false => format!("{name} (claims {claim:?})"),
    }
}
