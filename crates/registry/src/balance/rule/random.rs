//! Picks at random, by weight.

use rand::{RngExt, rngs::SmallRng};

use super::View;
use crate::balance::state::InstanceState;

/// The cumulative weights of the pool.
#[derive(Debug, Default)]
pub(in crate::balance) struct Random {
    sums: Vec<u64>,
}

impl Random {
    pub(super) fn set_pool(&mut self, pool: &[usize], states: &[InstanceState]) {
        let mut sum = 0;
        let weights = pool.iter().map(|index| u64::from(states[*index].weight()));
        self.sums = weights
            .map(|weight| {
                sum += weight;
                sum
            })
            .collect();
    }

    /// The pool must be the one last passed to [`set_pool`](Self::set_pool), and not empty.
    pub(super) fn choose(&self, view: &View<'_>, rng: &mut SmallRng) -> usize {
        let total = self.sums.last().copied().unwrap_or(1);
        view.draw_with_slow_start(rng, |rng| {
            let drawn = rng.random_range(0..total);
            let turn = self.sums.partition_point(|sum| *sum <= drawn);
            view.pool[turn]
        })
    }
}

/// Picks from a pool that is used only for this pick, so that its sums need not be stored.
pub(super) fn once(view: &View<'_>, rng: &mut SmallRng) -> Option<usize> {
    let total: f64 = view.pool.iter().map(|index| view.weight(*index)).sum();
    let mut drawn = rng.random::<f64>() * total;
    let chosen = view.pool.iter().find(|index| {
        drawn -= view.weight(**index);
        drawn < 0.0
    });
    // Rounding errors may leave a small remainder after the last instance.
    chosen.or(view.pool.last()).copied()
}
