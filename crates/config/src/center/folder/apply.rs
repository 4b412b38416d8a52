//! [`Apply`]: what to do with a folder.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde_json::Value;

use crate::{
    DocumentName, Error, Format,
    center::review::{ApplyContext, Refusal},
    seal,
};

/// An apply, or the undoing of one.
pub struct Apply {
    /// The namespace of all documents.
    pub namespace: String,
    /// The name of the folder.
    pub folder: String,
    /// The state that the store must reach.
    pub goal: Goal,
    /// See [`Change::author`](crate::Change::author).
    pub author: String,
    /// Why the documents change, such as a commit.
    pub comment: String,
    /// What the checks know beyond the documents.
    pub context: ApplyContext,
}

/// The state that the store must reach.
pub enum Goal {
    /// That of the files.
    Files(Files),
    /// That before the folder's last apply.
    Undo,
}

/// The documents of a folder, and what may happen to other documents.
#[derive(Default)]
pub struct Files {
    /// The documents.
    pub documents: BTreeMap<DocumentName, FolderDocument>,
    /// If not empty, no other application changes, and `documents` has only these.
    pub only: BTreeSet<String>,
    /// Whether to delete the documents and schemas that the folder owns and no longer has.
    pub prune: bool,
    /// Whether the folder becomes the owner of the documents of other folders.
    pub take_over: bool,
}

impl Files {
    pub(super) fn selects(&self, name: &DocumentName) -> bool {
        self.only.is_empty() || self.only.contains(name.app().app())
    }
}

/// A document in a folder.
#[derive(Clone, Default)]
pub struct FolderDocument {
    /// Its content.
    pub content: Bytes,
    /// See [`Change::format`](crate::Change::format).
    pub format: Option<Format>,
    /// Its JSON Schema.
    pub schema: Option<Bytes>,
}

impl FolderDocument {
    /// Whether it has a sealed value, which opens in only one namespace.
    pub fn has_sealed_value(&self, doc: &str) -> bool {
        // Most documents need not be parsed.
        let text = String::from_utf8_lossy(&self.content);
        let format = self.format.or(Format::of_file(doc)).unwrap_or(Format::Text);
        let has_any = |values: &[Value]| values.iter().any(seal::contains_sealed);
        text.contains(seal::PREFIX)
            && format
                .parse(doc, &self.content)
                .is_ok_and(|content| has_any(content.values()))
    }
}

/// Why an apply has failed. Only [`UnknownOutcome`](Self::UnknownOutcome) may have changed something.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// A check has failed, or the store cannot be read.
    #[error("{}", .0.error)]
    Refused(Refusal),
    /// The folder has no documents.
    #[error("the folder has no documents")]
    Empty,
    /// Neither the folder nor its record has an application that was selected.
    #[error("the folder has no application {0:?}")]
    UnknownApplication(String),
    /// An application would be pruned, and one with a similar name would be created.
    #[error(
        "all documents of {old} would be deleted, and the similar application {new} is new: correct the name, \
         or apply without --prune first"
    )]
    SimilarApplication {
        /// The application that the folder no longer has.
        old: String,
        /// The new application.
        new: String,
    },
    /// A document would change that another folder owns.
    #[error(
        "{document} belongs to the folder {owner}: give your document another name, or add --take-over to \
         make it yours"
    )]
    OtherOwner {
        /// The document, as `{application}/{document}`.
        document: String,
        /// The other folder.
        owner: String,
    },
    /// The change does not fit into one transaction.
    #[error(
        "the change is too large for one transaction: {0}; change fewer documents at a time, or apply some applications with --only"
    )]
    TooLarge(String),
    /// Somebody has changed the folder's documents since they were read.
    #[error("{0} in the meantime: compare again with --diff, and then repeat the command")]
    Conflict(String),
    /// The folder has no apply, or its last one is undone already.
    #[error(
        "the folder {0} has no apply to undo in this namespace; only the last apply can be undone, \
         so apply an earlier commit to go back further"
    )]
    NothingToUndo(String),
    /// An undo would revert somebody else's later change too.
    #[error(
        "{0} since that apply, and an undo would lose that change: apply the earlier files instead"
    )]
    ChangedSince(String),
    /// A record is not what this release has written.
    #[error("the key {0} is damaged: delete it, and apply that folder again")]
    DamagedRecord(String),
    /// The store has not answered the transaction.
    #[error(
        "the store has not confirmed the change ({0}), so it is applied wholly or not at all: repeat the command"
    )]
    UnknownOutcome(catena_client::Error),
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Error> for ApplyError {
    fn from(error: Error) -> Self {
        Self::Refused(error.into())
    }
}
