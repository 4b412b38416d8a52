//! [`Snapshot`]: one version of a configuration.

use serde_json::Value;

use crate::{
    Result,
    documents::{DocumentId, DocumentSet, ParsedDocument},
    tree,
};

/// The documents in effect, and the tree that they merge to.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub(crate) documents: DocumentSet,
    pub(crate) tree: Value,
    /// The configuration of the [`Companion`](crate::Companion): its documents, and those of `_shared`.
    pub(crate) companion: Option<Box<Self>>,
}

impl Snapshot {
    /// Merges documents, and resolves their placeholders. `companion` is the name of that application.
    pub(super) fn new(
        mut documents: DocumentSet,
        companion: Option<&str>,
        is_dry_run: bool,
    ) -> Result<Self> {
        let companion = companion.map(|app| {
            let mut others = documents.clone();
            let is_shared = |id: &DocumentId| id.layer.is_stored() && !id.is_own();
            others.0.retain(|id, _| id.is_of(app) || is_shared(id));
            documents.0.retain(|id, _| !id.is_of(app));
            // `_shared` can have placeholders for which only the process's own documents have values.
            Self::new(others, None, true).map(Box::new)
        });

        let tree = match is_dry_run {
            true => tree::resolve_known(&documents.merged())?,
            false => tree::resolve(&documents.merged())?,
        };
        Ok(Self {
            documents,
            tree,
            companion: companion.transpose()?,
        })
    }

    /// The documents with those of the companion, so that those of `_shared` can appear twice.
    pub(super) fn all_documents(&self) -> impl Iterator<Item = &ParsedDocument> {
        self.sets().flat_map(|set| set.0.values())
    }

    /// A document of the application or of its companion.
    pub(super) fn document(&self, id: &DocumentId) -> Option<&ParsedDocument> {
        self.sets().find_map(|set| set.0.get(id))
    }

    fn sets(&self) -> impl Iterator<Item = &DocumentSet> {
        let snapshots = [self].into_iter().chain(self.companion.as_deref());
        snapshots.map(|snapshot| &snapshot.documents)
    }
}
