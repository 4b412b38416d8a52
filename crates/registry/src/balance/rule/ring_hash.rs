//! Consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam).
//!
//! Each instance has a number of points on a ring, in proportion to its weight. A call goes to the
//! instance whose point follows the hash of the call's key. An instance that already has 1.25 times
//! its fair share of the running calls is skipped, so the calls of a very popular key spill over to
//! the next instances. Removing an instance moves only its own keys.

use rand::{RngExt, rngs::SmallRng};

use super::View;
use crate::balance::{
    hash,
    state::{InstanceState, WEIGHT_UNIT},
};

/// The number of points of an instance with weight 100.
const POINTS: u64 = 160;

/// The most points of a ring, which take 16 MiB. Above this number each instance gets fewer.
const RING_POINTS_MAX: u64 = 1 << 20;

/// Tolerance for rounding errors in the product of load and weight.
const ROUNDING: f64 = 1e-6;

/// The points sorted by hash, each with the index of its instance.
#[derive(Debug, Default)]
pub(in crate::balance) struct RingHash {
    points: Vec<(u64, usize)>,
}

impl RingHash {
    pub(super) fn build(&mut self, members: &[usize], states: &[InstanceState]) {
        let points_for = |index: usize| u64::from(states[index].weight()) * POINTS;
        let sum: u64 = members.iter().map(|index| points_for(*index)).sum();
        let unit = u64::from(WEIGHT_UNIT).max(sum.div_ceil(RING_POINTS_MAX));
        self.points.clear();
        for index in members {
            let own = states[*index].hash;
            let count = (points_for(*index) / unit).max(1);
            let points = (0..count).map(|point| hash::mix(own ^ hash::mix(point)));
            self.points.extend(points.map(|hash| (hash, *index)));
        }
        self.points.sort_unstable();
    }

    pub(super) fn choose(&self, view: &View<'_>, rng: &mut SmallRng) -> Option<usize> {
        let hash = view.hash.unwrap_or_else(|| rng.random());
        let begin = self.points.partition_point(|(point, _)| *point < hash);
        let (head, tail) = self.points.split_at(begin);

        let mut load_limit = None;
        let mut first = None;
        for (_, index) in tail.iter().chain(head) {
            if !view.contains(*index) {
                continue;
            }
            // The limit is at least one call, so an idle instance is always within it.
            if view.states[*index].in_flight == 0
                || load_limit
                    .get_or_insert_with(|| LoadLimit::new(view))
                    .admits(view, *index)
            {
                return Some(*index);
            }
            first = first.or(Some(*index));
        }
        first
    }
}

/// How many running calls an instance may have.
struct LoadLimit {
    /// The limit for each unit of weight.
    load: f64,
}

impl LoadLimit {
    fn new(view: &View<'_>) -> Self {
        let (calls, weight) = view
            .pool
            .iter()
            .fold((1u64, 0u64), |(calls, weight), index| {
                let state = &view.states[*index];
                (
                    calls + u64::from(state.in_flight),
                    weight + u64::from(state.weight()),
                )
            });
        Self {
            load: view.options.ring_load * calls as f64 / weight as f64,
        }
    }

    fn admits(&self, view: &View<'_>, index: usize) -> bool {
        let state = &view.states[index];
        // Rounding errors must not raise a whole number to the next one.
        let share = (self.load * f64::from(state.weight()) - ROUNDING).ceil();
        f64::from(state.in_flight + 1) <= share
    }
}
