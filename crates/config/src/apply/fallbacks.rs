//! [`Fallbacks`]: the versions that can take the place of an invalid stored document.

use std::sync::Arc;

use super::selection::{Candidates, Version};
use crate::{
    Layer,
    documents::{Document, Pruning},
    sources::{Histories, History},
};

/// Earlier versions of the store's documents.
#[derive(Default)]
pub(crate) struct Fallbacks {
    /// A document without an entry has no versions besides the latest one and the one in effect.
    pub(crate) histories: Histories,
    /// The last good configuration of an earlier run.
    pub(crate) last_good: Vec<Arc<Document>>,
}

impl Fallbacks {
    /// The versions of a document that may take effect.
    pub(super) fn candidates(&self, name: &str, latest: Version, applied: Version) -> Candidates {
        let mut saved = self.last_good.iter();
        let saved = saved.find(|document| &*document.id.name == name).cloned();
        let is_gray = |document: &Arc<Document>| document.id.layer == Layer::Gray;
        let has_gray_rule = latest.as_ref().is_some_and(is_gray);
        let mut earlier: Vec<_> = self.versions(name).chain(&applied).cloned().collect();
        if !self.is_complete(name) || has_gray_rule {
            earlier.extend(saved.clone());
        }
        // The previous content of a gray rule comes before the document that the rule replaces.
        earlier.sort_by_key(|document| is_gray(document) != has_gray_rule);
        let earlier = earlier.into_iter().map(Some);
        match self.histories.get(name).and_then(History::pruning) {
            Some((pruning, _)) if latest.is_none() => {
                Candidates::pruned(pruning.at_ms, earlier.chain([None, saved]))
            }
            _ => Candidates::new([latest].into_iter().chain(earlier).chain([None, saved])),
        }
    }

    /// The last version of each document that an apply has deleted.
    pub(super) fn pruned(&self) -> impl Iterator<Item = (Pruning, &Arc<Document>)> {
        self.histories.values().filter_map(History::pruning)
    }

    /// The known versions of a document, newest first.
    pub(super) fn versions(&self, name: &str) -> impl Iterator<Item = &Arc<Document>> {
        let history = self.histories.get(name);
        history.into_iter().flat_map(History::versions)
    }

    /// Whether all versions since the creation of a document are known.
    pub(super) fn is_complete(&self, name: &str) -> bool {
        self.histories.get(name).is_none_or(History::is_complete)
    }

    /// Adds the newest version of a document.
    pub(super) fn remember(&mut self, document: Arc<Document>) {
        let history = self.histories.entry(document.id.name.clone());
        history.or_insert_with(History::empty).push(document);
    }

    /// Frees all versions. Only the named documents still count as having unknown versions.
    pub(super) fn clear(&mut self, incomplete: impl IntoIterator<Item = Arc<str>>) {
        let unknown = |name| (name, History::unknown());
        self.histories = incomplete.into_iter().map(unknown).collect();
        self.last_good.clear();
    }
}
