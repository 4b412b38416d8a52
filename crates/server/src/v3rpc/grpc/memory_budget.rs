//! Limits the memory that all clients together can occupy.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// A number of bytes that can be reserved. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct MemoryBudget {
    used: Arc<AtomicUsize>,
    max: usize,
}

/// Reserved bytes, released when dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: MemoryBudget,
    bytes: usize,
}

impl MemoryBudget {
    /// Creates a budget of `max` bytes.
    pub(crate) fn new(max: usize) -> Self {
        Self {
            used: Arc::default(),
            max,
        }
    }

    /// Creates an empty reservation.
    pub(crate) fn reserve(&self) -> Reservation {
        Reservation {
            budget: self.clone(),
            bytes: 0,
        }
    }
}

impl Reservation {
    /// Changes the size of the reservation. Returns false if that exceeds the budget. If there is
    /// no other reservation, this one may exceed the budget: single requests and responses have
    /// limits of their own.
    #[must_use]
    pub(crate) fn try_resize(&mut self, bytes: usize) -> bool {
        let used = &self.budget.used;
        if bytes <= self.bytes {
            used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
            self.bytes = bytes;
            return true;
        }

        let additional = bytes - self.bytes;
        let before = used.fetch_add(additional, Ordering::Relaxed);
        let is_only_user = before == self.bytes;
        if is_only_user || before.saturating_add(additional) <= self.budget.max {
            self.bytes = bytes;
            return true;
        }

        used.fetch_sub(additional, Ordering::Relaxed);
        false
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let _shrinking_cannot_fail = self.try_resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_are_limited_by_the_budget() {
        let budget = MemoryBudget::new(100);
        let (mut a, mut b) = (budget.reserve(), budget.reserve());
        assert!(a.try_resize(60) && !b.try_resize(50) && b.try_resize(40));
        assert!(!a.try_resize(61));
        drop(b);
        assert!(
            a.try_resize(1000),
            "the only reservation may exceed the budget"
        );
        assert!(!budget.reserve().try_resize(1));
        assert!(a.try_resize(0) && budget.reserve().try_resize(100));
        assert_eq!(budget.used.load(Ordering::Relaxed), 0);
    }
}
