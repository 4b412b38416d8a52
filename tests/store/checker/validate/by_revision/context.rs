//! State that is shared by the steps of [`by_revision`](super::by_revision).

use std::collections::{BTreeMap, HashMap};

use super::{Violation, compactions::Compactions, leases::Leases, revision_floor::RevisionFloor};
use crate::{
    history::{Change, History, Operation},
    validate::{
        revision_log::{Problems, RevisionLog},
        watch_log::{self, WatchLog},
    },
};

/// State that is shared by the steps.
pub(super) struct Context<'a> {
    pub(super) history: &'a History,
    pub(super) watches: Vec<WatchLog<'a>>,
    pub(super) log: RevisionLog,
    pub(super) floor: RevisionFloor,
    pub(super) compactions: Compactions,
    pub(super) leases: Leases,
    /// The revisions in which each token was written.
    pub(super) tokens: HashMap<Vec<u8>, Vec<i64>>,
    /// The operation that made each revision.
    pub(super) authors: BTreeMap<i64, u64>,
    pub(super) violations: Vec<Violation>,
    pub(super) defects: Vec<String>,
}

impl<'a> Context<'a> {
    pub(super) fn new(history: &'a History) -> Self {
        let watches = watch_log::watch_logs(history);
        let mut problems = Problems::default();
        let log = RevisionLog::new(&watches, &mut problems);
        Self {
            history,
            floor: RevisionFloor::new(history, &watches),
            compactions: Compactions::new(history),
            leases: Leases::new(history),
            tokens: tokens(&log),
            authors: BTreeMap::new(),
            violations: problems.violations,
            defects: problems.defects,
            watches,
            log,
        }
    }

    /// The revisions in which an operation's token was written.
    pub(super) fn written(&self, operation: &Operation) -> &[i64] {
        let token = operation.token.as_ref().map_or("", String::as_str);
        let found = self.tokens.get(token.as_bytes());
        found.map_or(&[], |revisions| &revisions[..])
    }
}

fn tokens(log: &RevisionLog) -> HashMap<Vec<u8>, Vec<i64>> {
    let mut tokens: HashMap<Vec<u8>, Vec<i64>> = HashMap::new();
    for (revision, entry) in log.entries(0, log.last()) {
        for token in entry.changes.iter().filter_map(Change::token) {
            let revisions = tokens.entry(token.to_vec()).or_default();
            if revisions.last() != Some(&revision) {
                revisions.push(revision);
            }
        }
    }
    tokens
}
