//! [`ReadPositions`]: how far the readers of the log have come.
//!
//! openraft reads each entry once to apply it, and on a leader once for each other member. After that, the
//! entry need not stay in memory.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;

/// The positions of all readers of a log. Clones share them.
#[derive(Clone, Default)]
pub(super) struct ReadPositions(Arc<Mutex<Vec<Weak<AtomicU64>>>>);

/// The position of one reader. It counts from its first read until its last clone is dropped.
#[derive(Clone)]
pub(super) struct ReadPosition(Arc<AtomicU64>);

impl ReadPositions {
    pub(super) fn add_reader(&self) -> ReadPosition {
        let position = Arc::new(AtomicU64::new(u64::MAX));
        let mut positions = self.0.lock();
        positions.retain(|position| position.strong_count() > 0);
        positions.push(Arc::downgrade(&position));
        ReadPosition(position)
    }

    /// The first entry that a reader may still need.
    pub(super) fn lowest(&self) -> u64 {
        let positions = self.0.lock();
        let alive = positions.iter().filter_map(Weak::upgrade);
        let indexes = alive.map(|position| position.load(Ordering::Relaxed));
        indexes.min().unwrap_or(u64::MAX)
    }
}

impl ReadPosition {
    /// Records that the reader begins a read at this entry.
    pub(super) fn set(&self, index: u64) {
        self.0.store(index, Ordering::Relaxed);
    }
}
