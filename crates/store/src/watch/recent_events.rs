//! The newest events, in memory.

use std::{collections::VecDeque, sync::Arc};

use super::event::EventBatch;

/// The newest event batches, limited by bytes.
pub(super) struct RecentEvents {
    batches: VecDeque<Arc<EventBatch>>,
    pub(super) bytes: usize,
    pub(super) bytes_max: usize,
    /// Every event from this revision on is in `batches`.
    first: i64,
}

impl RecentEvents {
    pub(super) fn new(revision: i64, bytes_max: usize) -> Self {
        Self {
            batches: VecDeque::new(),
            bytes: 0,
            bytes_max,
            first: revision + 1,
        }
    }

    pub(super) fn push(&mut self, batch: Arc<EventBatch>) {
        self.bytes += batch.bytes;
        self.batches.push_back(batch);
        self.shrink_to(self.bytes_max);
    }

    /// Drops the oldest batches until the rest has at most this many bytes.
    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let Some(oldest) = self.batches.pop_front() else {
                break;
            };
            self.bytes -= oldest.bytes;
            self.first = oldest.revision + 1;
        }
    }

    pub(super) fn from(
        &self,
        from: i64,
        max: usize,
        revision: i64,
    ) -> Option<(Vec<Arc<EventBatch>>, i64)> {
        if from < self.first {
            return None;
        }
        let start = self.batches.partition_point(|batch| batch.revision < from);
        let batches: Vec<_> = self.batches.iter().skip(start).take(max).cloned().collect();
        let last = match batches.last() {
            Some(batch) if start + batches.len() < self.batches.len() => batch.revision,
            _ => revision,
        };
        Some((batches, last))
    }
}
