//! [`Conditions`]: what a transaction requires to be unchanged.

use std::collections::BTreeMap;

use catena_client::{
    pb::{Compare, compare::CompareResult},
    request,
};

/// The keys that the checks of a change have read. Each occurs once, because a transaction has few conditions.
#[derive(Default)]
pub(super) struct Conditions {
    /// The revision at which each prefix was first read.
    prefixes: BTreeMap<String, i64>,
    /// The revision at which each key was written; 0 if it does not exist.
    keys: BTreeMap<String, i64>,
}

impl Conditions {
    /// Requires that no key with this prefix is written after a revision. The store cannot tell whether
    /// such a key was deleted.
    pub(super) fn add_prefix(&mut self, prefix: String, read_at: i64) {
        let first = self.prefixes.entry(prefix).or_insert(read_at);
        *first = read_at.min(*first);
    }

    pub(super) fn add_key(&mut self, key: String, mod_revision: i64) {
        self.keys.entry(key).or_insert(mod_revision);
    }

    pub(super) fn into_compares(self) -> Vec<Compare> {
        let prefixes = self.prefixes.into_iter().map(|(prefix, revision)| {
            let range = request::get_prefix(prefix);
            Compare {
                result: CompareResult::Less.into(),
                range_end: range.range_end,
                ..request::modified_at(range.key, revision + 1)
            }
        });
        let keys = self.keys.into_iter();
        let keys = keys.map(|(key, revision)| request::modified_at(key, revision));
        prefixes.chain(keys).collect()
    }
}
