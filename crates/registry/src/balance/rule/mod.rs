//! The algorithms that pick an instance from the pool.
//!
//! | module | criteria | cost of a pick |
//! |---|---|---|
//! | [`p2c`] | latency, running calls and weight of two random instances | constant |
//! | [`least_request`] | running calls and weight of two random instances | constant |
//! | [`random`] | weight | logarithmic |
//! | [`round_robin`] | order | constant |
//! | [`weighted_round_robin`] | order and weight | linear in the number of different weights |
//! | [`ring_hash`] | key, weight, running calls | logarithmic; linear if the key's instance is busy |
//! | [`maglev`] | key, weight | constant |
//!
//! The two hashing algorithms are built from all members of a tier and skip members that are not in
//! the pool. So while an instance is unhealthy, only its own keys move. The other algorithms use
//! only the pool.

mod least_request;
mod maglev;
mod p2c;
mod random;
mod ring_hash;
mod round_robin;
mod weighted_round_robin;

use std::time::Duration;

use rand::{RngExt, rngs::SmallRng};

use self::{
    maglev::Maglev, p2c::P2c, random::Random, ring_hash::RingHash, round_robin::RoundRobin,
    weighted_round_robin::WeightedRoundRobin,
};
use super::{Algorithm, Options, state::InstanceState};

/// The most draws of one pick with [`View::draw_with_slow_start`].
const SLOW_START_DRAWS_MAX: usize = 4;

/// The inputs of a pick.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'a> {
    pub(super) states: &'a [InstanceState],
    /// Indexes into `states`, in ascending order.
    pub(super) pool: &'a [usize],
    pub(super) options: &'a Options,
    pub(super) hash: Option<u64>,
    pub(super) default_rtt: f64,
    pub(super) now: Duration,
}

impl View<'_> {
    fn contains(&self, index: usize) -> bool {
        self.pool.binary_search(&index).is_ok()
    }

    /// The weight of an instance, reduced during slow start.
    fn weight(&self, index: usize) -> f64 {
        let state = &self.states[index];
        f64::from(state.weight()) * state.slow_start_factor(self.options.slow_start, self.now)
    }

    /// Draws repeatedly, so that an instance in slow start is picked less often.
    fn draw_with_slow_start(
        &self,
        rng: &mut SmallRng,
        mut draw: impl FnMut(&mut SmallRng) -> usize,
    ) -> usize {
        let mut index = draw(rng);
        for _ in 1..SLOW_START_DRAWS_MAX {
            let factor = self.states[index].slow_start_factor(self.options.slow_start, self.now);
            if factor >= 1.0 || rng.random::<f64>() < factor {
                break;
            }
            index = draw(rng);
        }
        index
    }

    /// Two different random indexes, or the same index twice if the pool has only one instance.
    fn random_pair(&self, rng: &mut SmallRng) -> Option<(usize, usize)> {
        match self.pool {
            [] => None,
            [single] => Some((*single, *single)),
            pool => {
                let first = rng.random_range(0..pool.len());
                let second = rng.random_range(0..pool.len() - 1);
                let second = second + usize::from(second >= first);
                Some((pool[first], pool[second]))
            }
        }
    }
}

/// An algorithm and its state.
#[derive(Debug)]
pub(super) enum Rule {
    P2c(P2c),
    WeightedRoundRobin(WeightedRoundRobin),
    RoundRobin(RoundRobin),
    Random(Random),
    LeastRequest,
    RingHash(RingHash),
    Maglev(Maglev),
}

impl Rule {
    pub(super) fn new(algorithm: Algorithm, rng: &mut SmallRng) -> Self {
        match algorithm {
            Algorithm::P2cEwma => Self::P2c(P2c::default()),
            Algorithm::Wrr => Self::WeightedRoundRobin(WeightedRoundRobin::new(rng.random())),
            Algorithm::Rr => Self::RoundRobin(RoundRobin::new(rng.random())),
            Algorithm::Random => Self::Random(Random::default()),
            Algorithm::LeastRequest => Self::LeastRequest,
            Algorithm::Ring => Self::RingHash(RingHash::default()),
            Algorithm::Maglev => Self::Maglev(Maglev::default()),
        }
    }

    /// Updates the algorithm after a change of the list.
    pub(super) fn set_members(&mut self, members: &[usize], states: &[InstanceState]) {
        match self {
            Self::RingHash(ring) => ring.build(members, states),
            Self::Maglev(maglev) => maglev.build(members, states),
            Self::P2c(_)
            | Self::WeightedRoundRobin(_)
            | Self::RoundRobin(_)
            | Self::Random(_)
            | Self::LeastRequest => {}
        }
    }

    /// Updates the algorithm after a change of the list or of an instance's health.
    pub(super) fn set_pool(&mut self, pool: &[usize], states: &[InstanceState]) {
        match self {
            Self::WeightedRoundRobin(wrr) => wrr.set_pool(pool, states),
            Self::Random(random) => random.set_pool(pool, states),
            Self::P2c(_)
            | Self::RoundRobin(_)
            | Self::LeastRequest
            | Self::RingHash(_)
            | Self::Maglev(_) => {}
        }
    }

    /// Picks an index for the first attempt of a call.
    pub(super) fn choose(&mut self, view: &View<'_>, rng: &mut SmallRng) -> Option<usize> {
        if view.pool.is_empty() {
            return None;
        }
        match self {
            Self::P2c(p2c) => p2c.choose(view, rng),
            Self::WeightedRoundRobin(wrr) => wrr.choose(view),
            Self::RoundRobin(rr) => Some(rr.choose(view, rng)),
            Self::Random(random) => Some(random.choose(view, rng)),
            Self::LeastRequest => least_request::choose(view, rng),
            Self::RingHash(ring) => ring.choose(view, rng),
            Self::Maglev(maglev) => maglev.choose(view, rng),
        }
    }

    /// Picks an index for a retry. The pool then lacks the instances already tried, so the state of
    /// the round-robin algorithms does not apply.
    pub(super) fn choose_again(&mut self, view: &View<'_>, rng: &mut SmallRng) -> Option<usize> {
        match self {
            Self::WeightedRoundRobin(_) | Self::RoundRobin(_) | Self::Random(_) => {
                random::once(view, rng)
            }
            Self::P2c(_) | Self::LeastRequest | Self::RingHash(_) | Self::Maglev(_) => {
                self.choose(view, rng)
            }
        }
    }
}
