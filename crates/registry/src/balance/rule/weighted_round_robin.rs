//! Smooth weighted round robin, the algorithm of nginx.
//!
//! Each instance has a *current weight*, which starts at 0. In each turn, every instance's weight
//! is added to its current weight. The instance with the highest current weight is picked, and the
//! sum of all weights is subtracted from its current weight. On a tie, the first one in the pool is
//! picked. With the weights a = 5, b = 1, c = 1:
//!
//! ```text
//!   after adding   picked   after subtracting 7
//!    5   1   1       a        -2   1   1
//!    3   2   2       a        -4   2   2
//!    1   3   3       b         1  -4   3
//!    6  -3   4       a        -1  -3   4
//!    4  -2   5       c         4  -2  -2
//!    9  -1  -1       a         2  -1  -1
//!    7   0   0       a         0   0   0
//! ```
//!
//! The result is `a a b a c a a`, not `a a a a a b c`.
//!
//! # Queues
//!
//! The cost of a turn does not depend on the number of instances, but on the number of different
//! weights, which is usually one or a few. Instances with the same weight always gain the same
//! amount, so their order changes only when one of them is picked, and the picked instance then has
//! the lowest current weight. They are therefore kept in a queue ([`Queue`]), and only the first of
//! each queue can have the highest current weight. For the others, only the difference to their
//! predecessor is stored. In the example, after the second turn:
//!
//! ```text
//!   weight 5:  a (-4)
//!   weight 1:  b (2), then c, 0 behind b
//! ```
//!
//! The third turn adds 5 and 1, which gives a = 1 and b = 3. So `b` is picked and moves to the end
//! of its queue:
//!
//! ```text
//!   weight 5:  a (1)
//!   weight 1:  c (3), then b, 7 behind c
//! ```

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use super::View;
use crate::balance::{InstanceKey, state::InstanceState};

/// Weights are multiplied by this and truncated, so that slow start can reduce even weight 1. All
/// current weights are then whole numbers far below 2^53, which `f64` represents exactly.
const SCALE: f64 = 1000.0;

/// Each caller skips a random number of turns below this limit at its start, so that callers that
/// start together do not pick the same instances at the same time.
const AHEAD_MAX: u32 = 64;

/// The number of steps in which the weight of a new instance rises during slow start. Each step
/// rebuilds the queues, which costs more than a pick.
const SLOW_START_STEPS: u32 = 100;

/// The state of the algorithm.
#[derive(Debug)]
pub(in crate::balance) struct WeightedRoundRobin {
    /// The instances in the order of the pool.
    keys: Vec<InstanceKey>,
    queues: Queues,
    /// When to update the weights next. `None` if no instance is in slow start.
    next_weight_update: Option<Duration>,
    /// Turns to skip before the first pick.
    ahead: u32,
}

/// An instance of the pool.
#[derive(Clone, Copy, Debug)]
struct Member {
    /// Its index in the pool.
    index: usize,
    weight: f64,
    current_weight: f64,
}

/// The pool grouped by weight. All vectors have one entry for each weight. The values that every
/// turn reads are stored apart from the rest.
#[derive(Debug, Default)]
struct Queues {
    total: f64,
    current_weights: Vec<f64>,
    weights: Vec<f64>,
    firsts: Vec<usize>,
    rests: Vec<Queue>,
}

/// The instances after the first one of a queue, in descending order of current weight.
#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    /// The difference in current weight between the first and the last instance.
    span: f64,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    index: usize,
    /// The difference in current weight to the instance before it.
    behind: f64,
}

impl WeightedRoundRobin {
    pub(super) fn new(ahead: u32) -> Self {
        Self {
            keys: Vec::new(),
            queues: Queues::default(),
            next_weight_update: None,
            ahead: ahead % AHEAD_MAX,
        }
    }

    pub(super) fn set_pool(&mut self, pool: &[usize], states: &[InstanceState]) {
        let former = std::mem::take(&mut self.keys).into_iter();
        let former: HashMap<InstanceKey, f64> =
            former.zip(self.queues.current_weights_by_index()).collect();
        self.keys = pool.iter().map(|index| states[*index].key).collect();

        let keys = self.keys.iter().enumerate();
        let member = |(index, key): (usize, &InstanceKey)| Member {
            index,
            weight: (f64::from(states[pool[index]].weight()) * SCALE).trunc(),
            current_weight: former.get(key).copied().unwrap_or_default(),
        };
        self.queues = Queues::new(keys.map(member).collect());
        self.next_weight_update = Some(Duration::ZERO);

        for _ in 0..std::mem::take(&mut self.ahead) {
            self.queues.turn();
        }
    }

    /// The pool must be the one last passed to [`set_pool`](Self::set_pool).
    pub(super) fn choose(&mut self, view: &View<'_>) -> Option<usize> {
        if self.next_weight_update.is_some_and(|at| view.now >= at) {
            self.update_weights(view);
        }
        self.queues.turn().map(|index| view.pool[index])
    }

    fn update_weights(&mut self, view: &View<'_>) {
        let slow_start = view.options.slow_start;
        let indexes = view.pool.iter();
        let ends = indexes.map(|index| view.states[*index].slow_start_end(slow_start));
        let in_slow_start = ends.max().is_some_and(|at| view.now < at);
        let step = slow_start / SLOW_START_STEPS;
        self.next_weight_update = in_slow_start.then(|| view.now + step);

        let current_weights = self.queues.current_weights_by_index();
        let member = |(index, current_weight)| Member {
            index,
            weight: (view.weight(view.pool[index]) * SCALE).trunc().max(1.0),
            current_weight,
        };

        self.queues = Queues::new(
            current_weights
                .into_iter()
                .enumerate()
                .map(member)
                .collect(),
        );
    }
}

impl Queues {
    fn new(mut members: Vec<Member>) -> Self {
        members.sort_by(|a, b| {
            let by_weight = a.weight.total_cmp(&b.weight);
            let by_current_weight = b.current_weight.total_cmp(&a.current_weight);
            by_weight
                .then(by_current_weight)
                .then(a.index.cmp(&b.index))
        });

        let mut queues = Self::default();
        for members in members.chunk_by(|a, b| a.weight == b.weight) {
            let (first, last) = (members[0], members[members.len() - 1]);
            let waiting = members.windows(2).map(|pair| Waiting {
                index: pair[1].index,
                behind: pair[0].current_weight - pair[1].current_weight,
            });
            queues.total += first.weight * members.len() as f64;
            queues.current_weights.push(first.current_weight);
            queues.weights.push(first.weight);
            queues.firsts.push(first.index);

            queues.rests.push(Queue {
                waiting: waiting.collect(),
                span: first.current_weight - last.current_weight,
            });
        }
        queues
    }

    fn current_weights_by_index(&self) -> Vec<f64> {
        let rests = self.rests.iter().map(|rest| rest.waiting.len() + 1);
        let mut current_weights = vec![0.0; rests.sum()];
        for (number, rest) in self.rests.iter().enumerate() {
            let mut current_weight = self.current_weights[number];
            current_weights[self.firsts[number]] = current_weight;
            for waiting in &rest.waiting {
                current_weight -= waiting.behind;
                current_weights[waiting.index] = current_weight;
            }
        }
        current_weights
    }

    /// Takes a turn. Returns the index in the pool of the picked instance.
    fn turn(&mut self) -> Option<usize> {
        let most = add_weights(&mut self.current_weights, &self.weights);
        let highest =
            (0..self.current_weights.len()).filter(|number| self.current_weights[*number] == most);
        let number = highest.min_by_key(|number| self.firsts[*number])?;
        let index = self.firsts[number];
        self.charge_first(number);
        Some(index)
    }

    /// Subtracts the sum of all weights from the first instance of a queue and moves it to its new
    /// position.
    fn charge_first(&mut self, number: usize) {
        let (current_weight, first) = (&mut self.current_weights[number], &mut self.firsts[number]);
        let (charged, chosen) = (*current_weight - self.total, *first);
        let Queue { waiting, span } = &mut self.rests[number];
        let Some(next) = waiting.pop_front() else {
            *current_weight = charged;
            return;
        };

        *current_weight -= next.behind;
        *span -= next.behind;
        *first = next.index;

        // Search from the back: unless the pool has just changed, the new position is the last one.
        let mut at = waiting.len();
        let mut before = *current_weight - *span;
        let precedes = |current_weight: f64, index: usize| {
            charged > current_weight || (charged == current_weight && chosen < index)
        };
        while at > 0 && precedes(before, waiting[at - 1].index) {
            at -= 1;
            before += waiting[at].behind;
        }

        if at == 0 && precedes(*current_weight, *first) {
            let ahead = charged - *current_weight;
            waiting.push_front(Waiting {
                index: *first,
                behind: ahead,
            });
            *span += ahead;
            (*current_weight, *first) = (charged, chosen);
            return;
        }

        let behind = before - charged;
        match waiting.get_mut(at) {
            Some(next) => next.behind -= behind,
            None => *span += behind,
        }

        waiting.insert(
            at,
            Waiting {
                index: chosen,
                behind,
            },
        );
    }
}

/// Adds the weights to the current weights and returns the highest result. The loop works on lanes,
/// so that the compiler vectorises it. Even with a thousand different weights it takes well under a
/// microsecond.
fn add_weights(current_weights: &mut [f64], weights: &[f64]) -> f64 {
    const LANES: usize = 8;

    let greater = |a: f64, b: f64| if a > b { a } else { b };
    let mut most = [f64::NEG_INFINITY; LANES];
    let (current_weights, current_rest) = current_weights.as_chunks_mut::<LANES>();
    let (weights, weights_rest) = weights.as_chunks::<LANES>();
    for (current_weights, weights) in current_weights.iter_mut().zip(weights) {
        for lane in 0..LANES {
            current_weights[lane] += weights[lane];
            most[lane] = greater(current_weights[lane], most[lane]);
        }
    }

    for (current_weight, weight) in current_rest.iter_mut().zip(weights_rest) {
        *current_weight += weight;
        most[0] = greater(*current_weight, most[0]);
    }
    most.into_iter().fold(f64::NEG_INFINITY, greater)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The algorithm in its simple form, over all members.
    fn turn(members: &mut [Member]) -> Option<usize> {
        let total: f64 = members.iter().map(|member| member.weight).sum();
        for member in &mut *members {
            member.current_weight += member.weight;
        }
        let most = members
            .iter()
            .map(|member| member.current_weight)
            .max_by(f64::total_cmp)?;
        let highest = members
            .iter_mut()
            .find(|member| member.current_weight == most)?;
        highest.current_weight -= total;
        Some(highest.index)
    }

    fn members(weights: &[u32], current_weights: &[f64]) -> Vec<Member> {
        let current_weights = current_weights
            .iter()
            .copied()
            .chain(std::iter::repeat(0.0));
        let pairs = weights.iter().zip(current_weights).enumerate();
        pairs
            .map(|(index, (weight, current_weight))| Member {
                index,
                weight: f64::from(*weight) * SCALE,
                current_weight,
            })
            .collect()
    }

    #[test]
    fn five_one_one_is_smooth() {
        let mut queues = Queues::new(members(&[5, 1, 1], &[]));
        let turns: Vec<_> = (0..7).filter_map(|_| queues.turn()).collect();
        assert_eq!(turns, [0, 0, 1, 0, 2, 0, 0]);
        assert_eq!(Queues::default().turn(), None);
    }

    proptest! {
        /// The queues pick the same instances as the simple form, even if the pool, and with it the
        /// sum of all weights, changes repeatedly.
        #[test]
        fn queues_match_the_simple_form(
            pools in prop::collection::vec(prop::collection::vec(1u32..6, 1..24), 1..6),
            wide in prop::collection::vec(1u32..10_000, 1..40),
        ) {
            let mut current_weights: Vec<f64> = Vec::new();
            for weights in pools.iter().chain([&wide]) {
                current_weights.truncate(weights.len());
                let mut simple = members(weights, &current_weights);
                let mut queues = Queues::new(simple.clone());
                for number in 0..200 {
                    prop_assert_eq!(queues.turn(), turn(&mut simple), "turn {}", number);
                }
                current_weights = queues.current_weights_by_index();
                let expected: Vec<_> = simple.iter().map(|member| member.current_weight).collect();
                prop_assert_eq!(&current_weights, &expected);
            }
        }
    }
}
