//! [`AppliedTerms`]: a summary of the applied entries that outlives the purge of the log.
//!
//! All committed entries belong to one log, in which terms never fall. So two members have different
//! histories if one has applied a lower term at the same or a later index:
//!
//! ```text
//!  index   1 2 3 4 5 6 7
//!  A       1 1 1 1 1         term 1 ends at index 5 or later
//!  B       1 1 1 2 2 2 2     term 2 begins at index 4: a contradiction
//! ```
//!
//! A member that has forgotten its vote can also give one term a second leader. Then the terms are
//! equal, but their first batches have different ids, which are random.

use std::{collections::BTreeMap, ops::Bound};

use catena_store::Position;
use serde::{Deserialize, Serialize};

/// The number of terms that are kept. Each takes about 20 bytes in every report.
const TERMS_MAX: usize = 256;

/// The applied entries of each term. Entries that a snapshot has skipped are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppliedTerms(BTreeMap<u64, Span>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Span {
    first_index: u64,
    last_index: u64,
    first_batch: Option<Batch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Batch {
    index: u64,
    id: u64,
}

impl AppliedTerms {
    /// Records an applied entry. Returns false if it only extends its term. Such a change need not
    /// be saved, because the engine knows the last applied entry.
    pub(super) fn record(&mut self, entry: Position, batch_id: Option<u64>) -> bool {
        let Position { term, index } = entry;
        let batch = batch_id.map(|id| Batch { index, id });
        if let Some(span) = self.0.get_mut(&term) {
            let is_first_batch = span.first_batch.is_none() && batch.is_some();
            span.last_index = span.last_index.max(index);
            span.first_batch = span.first_batch.or(batch);
            return is_first_batch;
        }

        let span = Span {
            first_index: index,
            last_index: index,
            first_batch: batch,
        };
        self.0.insert(term, span);
        if self.0.len() > TERMS_MAX {
            self.0.pop_first();
        }
        true
    }

    /// The last applied entry.
    pub(super) fn last(&self) -> Option<Position> {
        let (&term, span) = self.0.last_key_value()?;
        Some(Position {
            term,
            index: span.last_index,
        })
    }

    /// Whether no log can contain both this entry and the applied ones.
    pub(super) fn contradicts(&self, entry: Position) -> bool {
        let earlier = self.0.range(..entry.term).next_back();
        let later = self
            .0
            .range((Bound::Excluded(entry.term), Bound::Unbounded))
            .next();
        earlier.is_some_and(|(_, span)| span.last_index >= entry.index)
            || later.is_some_and(|(_, span)| span.first_index <= entry.index)
    }

    /// Whether the two members have certainly applied different entries.
    pub(super) fn differs_from(&self, other: &Self) -> bool {
        other.0.iter().any(|(&term, span)| {
            let own_batch = self.0.get(&term).and_then(|own| own.first_batch);
            let has_other_batch = own_batch
                .zip(span.first_batch)
                .is_some_and(|(own, other)| own.index == other.index && own.id != other.id);
            let ends = [span.first_index, span.last_index].map(|index| Position { term, index });
            has_other_batch || ends.into_iter().any(|entry| self.contradicts(entry))
        })
    }
}
