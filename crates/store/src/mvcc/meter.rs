//! Counts the work of a read, and stops the read at a limit.
//!
//! A request does not tell how expensive it is. So a server tries it with a low limit first, and
//! repeats it with a higher limit when it is the turn of large reads.

use std::cell::Cell;

/// An amount of work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadCost {
    /// Keys that were visited in memory, including deleted ones.
    pub keys: usize,
    /// Records that were read. Each may be a read of the disk.
    pub records: usize,
    /// Bytes of these records.
    pub record_bytes: usize,
    /// Bytes of the pairs that ranges have kept in memory, to return or to sort them.
    pub kept_bytes: usize,
}

impl ReadCost {
    /// A limit that no read reaches.
    pub const UNLIMITED: Self = Self {
        keys: usize::MAX,
        records: usize::MAX,
        record_bytes: usize::MAX,
        kept_bytes: usize::MAX,
    };
}

/// The work of one attempt to read, and its limit.
#[derive(Debug)]
pub struct ReadMeter {
    limit: ReadCost,
    keys: Cell<usize>,
    records: Cell<usize>,
    record_bytes: Cell<usize>,
    kept_bytes: Cell<usize>,
    is_exceeded: Cell<bool>,
}

impl ReadMeter {
    /// Creates a meter that has counted nothing.
    pub fn new(limit: ReadCost) -> Self {
        Self {
            limit,
            keys: Cell::default(),
            records: Cell::default(),
            record_bytes: Cell::default(),
            kept_bytes: Cell::default(),
            is_exceeded: Cell::default(),
        }
    }

    /// The work so far.
    pub fn spent(&self) -> ReadCost {
        ReadCost {
            keys: self.keys.get(),
            records: self.records.get(),
            record_bytes: self.record_bytes.get(),
            kept_bytes: self.kept_bytes.get(),
        }
    }

    /// Whether any part of the work has exceeded its limit.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    /// Counts keys that are about to be visited. Returns false if the read must stop instead.
    #[must_use]
    pub fn visit_keys(&self, count: usize) -> bool {
        self.add(&self.keys, count, self.limit.keys);
        !self.is_exceeded()
    }

    /// Stops the read at once if it is about to read more records than its limit allows.
    pub(crate) fn expect_records(&self, count: usize) {
        if self.records.get().saturating_add(count) > self.limit.records {
            self.is_exceeded.set(true);
        }
    }

    pub(crate) fn count_record(&self, bytes: usize) {
        self.add(&self.records, 1, self.limit.records);
        self.add(&self.record_bytes, bytes, self.limit.record_bytes);
    }

    pub(crate) fn count_kept(&self, bytes: usize) {
        self.add(&self.kept_bytes, bytes, self.limit.kept_bytes);
    }

    fn add(&self, counter: &Cell<usize>, amount: usize, limit: usize) {
        let sum = counter.get().saturating_add(amount);
        counter.set(sum);
        if sum > limit {
            self.is_exceeded.set(true);
        }
    }
}
