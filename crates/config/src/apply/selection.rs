//! Chooses a version of each stored document when the latest versions are not valid together.
//!
//! Only a whole configuration can be checked, because documents depend on each other: one may have
//! a required key, or the value of another's placeholder. So the search has two steps:
//!
//! 1. Find any valid choice. A running process has one: the documents in effect. A starting process
//!    tries the latest versions without one document, then the states of the store backwards in
//!    time, then no documents, then its last good configuration.
//! 2. Improve the choice: replace one document at a time by its newest version that is valid with
//!    the others, until no replacement is left.
//!
//! Both steps keep the documents of an apply together: see [`Ties`].
//!
//! Example: `a` has the versions 1 and 2 (invalid), `b` has only version 1 (invalid), and `c` has
//! the versions 1 and 2, published in the order a1, c1, b1, a2, c2. Step 1 goes back to a1, c1.
//! Step 2 arrives at a1, c2.

use std::{cmp::Reverse, collections::HashMap, sync::Arc};

use super::ties::Ties;
use crate::{Error, Result, documents::Document};

/// The name of a document, and why its latest version is not used.
type Rejection = (Arc<str>, Error);

/// The most earlier states of the store that step 1 tries. Each costs one check of the whole
/// configuration.
const STATES_MAX: usize = 256;

/// A version of a document, or its absence.
pub(super) type Version = Option<Arc<Document>>;

/// The versions of one document that may take effect.
pub(super) struct Candidates {
    /// Best first. The first is the latest version, and one is `None`.
    versions: Vec<Version>,
    /// The index of the chosen version.
    chosen: usize,
    /// Why the latest version is not the chosen one.
    error: Option<Error>,
    /// When an apply has deleted the document. It is then absent twice: in the latest state, and before
    /// its creation.
    pruned_at: Option<u64>,
}

impl Candidates {
    /// Candidates in order of preference. Repetitions are left out.
    pub(super) fn new(best_first: impl IntoIterator<Item = Version>) -> Self {
        let mut versions = Vec::new();
        for version in best_first.into_iter().chain([None]) {
            if !versions.contains(&version) {
                versions.push(version);
            }
        }
        Self {
            versions,
            chosen: 0,
            error: None,
            pruned_at: None,
        }
    }

    /// The candidates of a document that an apply has deleted at a time.
    pub(super) fn pruned(at_ms: u64, earlier: impl IntoIterator<Item = Version>) -> Self {
        let mut candidates = Self::new(earlier);
        candidates.versions.insert(0, None);
        candidates.pruned_at = Some(at_ms);
        candidates
    }

    /// Chooses the state before the document was created.
    fn choose_uncreated(&mut self) {
        self.chosen = self.versions.iter().rposition(Option::is_none).unwrap_or(0);
    }

    /// Chooses the first version that satisfies a condition, or else none.
    fn choose(&mut self, is_wanted: impl Fn(&Arc<Document>) -> bool) {
        let versions = || self.versions.iter();
        let wanted = versions().position(|version| version.as_ref().is_some_and(&is_wanted));
        let absent = || versions().position(Option::is_none);
        self.chosen = wanted.or_else(absent).unwrap_or_default();
    }

    fn chosen(&self) -> Option<&Arc<Document>> {
        self.versions.get(self.chosen)?.as_ref()
    }

    fn name(&self) -> Option<&Arc<str>> {
        let document = self.versions.iter().flatten().next()?;
        Some(&document.id.name)
    }

    /// Whether the candidate at an index is this version or a later one.
    fn has_reached(&self, index: usize, version: u64) -> bool {
        let document = self.versions[index].as_ref();
        index == 0 || document.is_some_and(|document| document.version >= version)
    }

    /// When the chosen version was written. A version of another program has no time, and counts as
    /// the newest.
    fn written_at(&self) -> Option<u64> {
        if self.chosen == 0 && self.pruned_at.is_some() {
            return self.pruned_at;
        }
        self.chosen().map(|document| match document.at_ms {
            0 => u64::MAX,
            at_ms => at_ms,
        })
    }
}

/// A choice of versions, and the check of a configuration with these versions.
pub(super) struct Selection<C> {
    /// In the order in which the latest versions were written.
    documents: Vec<Candidates>,
    /// For each apply, the indexes of its documents, with the versions that it has given them.
    ties: Vec<Vec<(usize, u64)>>,
    /// The choices that have failed. All documents of an apply lead to the same one.
    failed: HashMap<Vec<usize>, Error>,
    check: C,
}

impl<C: FnMut(Vec<Arc<Document>>) -> Result<()>> Selection<C> {
    pub(super) fn new(mut documents: Vec<Candidates>, ties: &Ties, check: C) -> Self {
        documents.sort_by_key(Candidates::written_at);
        let indexes: HashMap<_, _> = documents.iter().map(Candidates::name).zip(0..).collect();
        let ties = ties.iter().map(|tie| {
            tie.iter()
                .filter_map(|(name, version)| Some((*indexes.get(&Some(name))?, *version)))
                .collect()
        });
        let ties = ties.collect();
        Self {
            documents,
            ties,
            failed: HashMap::new(),
            check,
        }
    }

    /// Chooses exactly these versions.
    pub(super) fn choose(&mut self, wanted: &[Arc<Document>]) {
        for candidates in &mut self.documents {
            candidates.choose(|document| wanted.contains(document));
        }
    }

    /// Step 1 for a starting process. Returns whether it has found a valid choice.
    pub(super) fn find_valid(&mut self, last_good: &[Arc<Document>]) -> bool {
        for n in (0..self.documents.len()).rev() {
            self.documents[n].choose(|_| false);
            if self.left_behind().is_empty() && self.check().is_ok() {
                return true;
            }
            self.documents[n].chosen = 0;
        }

        for _ in 0..STATES_MAX {
            let documents = self.documents.iter_mut();
            let present = documents.filter(|candidates| candidates.written_at().is_some());
            match present.min_by_key(|candidates| Reverse(candidates.written_at())) {
                Some(newest) => newest.chosen += 1,
                None => break,
            }
            if self.left_behind().is_empty() && self.check().is_ok() {
                return true;
            }
        }

        self.documents
            .iter_mut()
            .for_each(Candidates::choose_uncreated);
        if self.check().is_ok() {
            return true;
        }
        self.choose(last_good);
        self.check().is_ok()
    }

    /// Step 2. Returns the chosen versions, and why the latest version of a document is not among
    /// them, by the document's name.
    pub(super) fn improve(mut self) -> (Vec<Arc<Document>>, Vec<Rejection>) {
        let mut has_improved = true;
        while has_improved {
            has_improved = false;
            for n in 0..self.documents.len() {
                has_improved |= self.improve_document(n);
            }
        }

        let chosen = self.chosen();
        let documents = self.documents.into_iter();
        let rejected = documents.filter(|candidates| candidates.chosen > 0);
        let errors =
            rejected.filter_map(|candidates| Some((candidates.name()?.clone(), candidates.error?)));
        (chosen, errors.collect())
    }

    fn improve_document(&mut self, n: usize) -> bool {
        if self.documents[n].chosen == 0 {
            return false;
        }

        let before = self.choice();
        for better in 0..before[n] {
            self.documents[n].chosen = better;
            self.complete_applies();
            match self.check() {
                Ok(()) => return true,
                Err(error) if better == 0 => self.documents[n].error = Some(error),
                Err(_also_invalid) => {}
            }
            for (candidates, chosen) in self.documents.iter_mut().zip(&before) {
                candidates.chosen = *chosen;
            }
        }
        false
    }

    /// Advances documents as little as possible, until no apply is chosen in part.
    fn complete_applies(&mut self) {
        loop {
            let left_behind = self.left_behind();
            if left_behind.is_empty() {
                return;
            }
            for (n, version) in left_behind {
                let candidates = &mut self.documents[n];
                let mut indexes = 0..=candidates.chosen;
                let oldest = indexes.rfind(|index| candidates.has_reached(*index, version));
                candidates.chosen = oldest.unwrap_or_default();
            }
        }
    }

    /// The documents that lack the change of an apply, although another document has its part: their indexes,
    /// and the versions that they need.
    fn left_behind(&self) -> Vec<(usize, u64)> {
        let has_change = |&(n, version): &(usize, u64)| {
            let candidates = &self.documents[n];
            candidates.has_reached(candidates.chosen, version)
        };
        let begun = self.ties.iter().filter(|tie| tie.iter().any(has_change));
        begun
            .flatten()
            .copied()
            .filter(|member| !has_change(member))
            .collect()
    }

    fn check(&mut self) -> Result<()> {
        let choice = self.choice();
        if let Some(error) = self.failed.get(&choice) {
            return Err(error.clone());
        }
        let chosen = self.chosen();
        (self.check)(chosen).inspect_err(|error| {
            self.failed.insert(choice, error.clone());
        })
    }

    /// The index of each document's chosen version.
    fn choice(&self) -> Vec<usize> {
        self.documents
            .iter()
            .map(|candidates| candidates.chosen)
            .collect()
    }

    fn chosen(&self) -> Vec<Arc<Document>> {
        let chosen = self.documents.iter().filter_map(Candidates::chosen);
        chosen.cloned().collect()
    }
}
