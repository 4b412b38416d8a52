//! [`Ties`]: the documents that one apply has changed take effect together, or not at all.
//!
//! For example, an apply publishes version 5 of `routes` and version 3 of `limits`, and this process
//! rejects `limits`. It then keeps `routes` at version 4. A later version of `routes` builds on the
//! apply, so it waits too, until `limits` has a valid version from 3 on.

use std::{collections::BTreeMap, sync::Arc};

use crate::documents::Document;

/// The most applies that are remembered while a document stays rejected.
const APPLIES_MAX: usize = 4096;

/// The documents of one apply, each with the first version that has its change.
pub(super) type Tie = BTreeMap<Arc<str>, u64>;

/// The ties by the ids of their applies.
#[derive(Default)]
pub(super) struct Ties(BTreeMap<u64, Tie>);

impl Ties {
    /// Ties a version to the others of its apply, if an apply has published it.
    pub(super) fn add(&mut self, document: &Document) {
        if let Some(apply) = document.apply {
            self.insert(apply, document.id.name.clone(), document.version);
        }
    }

    /// Records that an apply has deleted a document, whose last version this is.
    pub(super) fn add_deletion(&mut self, apply: u64, last: &Document) {
        self.insert(apply, last.id.name.clone(), last.version.saturating_add(1));
    }

    fn insert(&mut self, apply: u64, name: Arc<str>, version: u64) {
        if self.0.len() >= APPLIES_MAX && !self.0.contains_key(&apply) {
            self.0.pop_first();
        }
        self.0.entry(apply).or_default().insert(name, version);
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.iter().any(|tie| tie.contains_key(name))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Tie> {
        self.0.values()
    }

    /// Forgets the applies whose documents are all in effect.
    pub(super) fn forget_applied(&mut self, is_in_effect: impl Fn(&str, u64) -> bool) {
        self.0.retain(|_, tie| {
            tie.iter()
                .any(|(name, version)| !is_in_effect(name, *version))
        });
    }
}
