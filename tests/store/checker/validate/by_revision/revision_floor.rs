//! The lower bound for the revision of a linearizable operation: the highest revision that was
//! known before its call.

use crate::{history::History, validate::watch_log::WatchLog};

/// The highest revision that any client or watch had received, by time.
pub(super) struct RevisionFloor {
    /// (time, highest revision so far), both ascending.
    steps: Vec<(u64, i64)>,
}

impl RevisionFloor {
    /// Built from all responses and watch events.
    ///
    /// Any revision in a response or event was committed, so every later leader has it in its log.
    /// It therefore is a lower bound for every later linearizable operation, even if it came from a
    /// serializable read or from a renewal.
    pub(super) fn new(history: &History, watches: &[WatchLog<'_>]) -> Self {
        let answers = history.operations().filter_map(|operation| {
            let revision = operation.response()?.header.revision?;
            Some((operation.return_ns?, revision))
        });
        let events = watches.iter().flat_map(WatchLog::changes);
        let events = events.map(|(ns, change)| (ns, change.kv.mod_revision));
        let mut steps: Vec<_> = answers.chain(events).collect();
        steps.sort_unstable();

        let mut highest = 1;
        steps.retain_mut(|(_, revision)| {
            let rises = *revision > highest;
            highest = highest.max(*revision);
            rises
        });
        Self { steps }
    }

    /// The highest revision that was known before a time.
    pub(super) fn before(&self, ns: u64) -> i64 {
        let later = self.steps.partition_point(|(seen, _)| *seen < ns);
        self.steps[..later]
            .last()
            .map_or(1, |(_, revision)| *revision)
    }

    /// The time at which a revision, or a higher one, was first known.
    pub(super) fn first_seen(&self, revision: i64) -> Option<u64> {
        let at = self.steps.partition_point(|(_, seen)| *seen < revision);
        self.steps.get(at).map(|(ns, _)| *ns)
    }
}
