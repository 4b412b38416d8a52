//! The random numbers of a run.

use std::{sync::Arc, time::Duration};

use catena_runtime::Random;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// A random number generator. Clones share one sequence.
#[derive(Clone)]
pub(crate) struct SimRng(Arc<Mutex<StdRng>>);

impl SimRng {
    pub(super) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(StdRng::seed_from_u64(seed))))
    }

    /// A generator for code that must not affect the random numbers of the run.
    pub(crate) fn constant() -> Self {
        Self::new(0)
    }

    /// A new independent generator, so that one component does not affect the numbers of another.
    pub(crate) fn fork(&self) -> Self {
        Self::new(self.next_u64())
    }

    /// A number below `end`, which must not be 0.
    pub(crate) fn below(&self, end: u64) -> u64 {
        self.0.lock().random_range(0..end)
    }

    /// True with a probability of 1 in `times`.
    pub(crate) fn once_in(&self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// A duration of at most `max` microseconds.
    pub(crate) fn micros(&self, max: u64) -> Duration {
        Duration::from_micros(self.below(max + 1))
    }

    /// One of the elements.
    pub(crate) fn pick<'a, T>(&self, of: &'a [T]) -> &'a T {
        &of[self.below(of.len() as u64) as usize]
    }
}

impl Random for SimRng {
    fn next_u64(&self) -> u64 {
        self.0.lock().random()
    }
}
