//! Maglev hashing (Eisenbud et al., "Maglev: A Fast and Reliable Software Network Load Balancer").
//!
//! The hash of a key selects an entry in a table of instances. To fill the table, each instance has
//! its own order of preference over all entries. The instances take turns, by weight, and each
//! claims its most preferred entry that is still free. Instances of equal weight get the same
//! number of entries, give or take one, so keys are spread more evenly than on a ring. In return,
//! removing an instance also moves a few keys of others.

use rand::{RngExt, rngs::SmallRng};

use super::View;
use crate::balance::{hash, state::InstanceState};

/// The size of the table. It is prime, so that every stride visits all entries, and large compared
/// with the number of instances, so that their shares are exact to a percent.
const TABLE_SIZE: usize = 65537;

/// How many entries are tried to find an instance that is in the pool. After that, an instance is
/// taken directly from the pool.
const STEPS_MAX: usize = 16;

const FREE: usize = usize::MAX;

/// For each entry of the table, the index of its instance.
#[derive(Debug, Default)]
pub(in crate::balance) struct Maglev {
    table: Vec<usize>,
}

/// An instance while the table is being filled.
struct TableEntryOwner {
    index: usize,
    weight: u64,
    next: usize,
    stride: usize,
    /// Weight accumulated towards its next turn.
    credit: u64,
}

impl TableEntryOwner {
    fn new(index: usize, state: &InstanceState) -> Self {
        Self {
            index,
            weight: u64::from(state.weight()),
            next: modulo(state.hash, TABLE_SIZE),
            stride: modulo(hash::mix(state.hash), TABLE_SIZE - 1) + 1,
            credit: 0,
        }
    }

    fn claim_next(&mut self, table: &mut [usize]) {
        while table[self.next] != FREE {
            self.next = (self.next + self.stride) % TABLE_SIZE;
        }
        table[self.next] = self.index;
    }
}

impl Maglev {
    pub(super) fn build(&mut self, members: &[usize], states: &[InstanceState]) {
        // With more instances than entries, some would get none.
        let members = &members[..members.len().min(TABLE_SIZE)];
        let mut owners: Vec<TableEntryOwner> = members
            .iter()
            .map(|index| TableEntryOwner::new(*index, &states[*index]))
            .collect();
        let heaviest = owners.iter().map(|owner| owner.weight).max().unwrap_or(1);

        self.table = vec![FREE; TABLE_SIZE];
        let mut free = if owners.is_empty() { 0 } else { TABLE_SIZE };
        while free > 0 {
            for owner in &mut owners {
                owner.credit += owner.weight;
                if owner.credit < heaviest {
                    continue;
                }
                owner.credit -= heaviest;
                owner.claim_next(&mut self.table);
                free -= 1;
                if free == 0 {
                    break;
                }
            }
        }
    }

    pub(super) fn choose(&self, view: &View<'_>, rng: &mut SmallRng) -> Option<usize> {
        let mut hash = view.hash.unwrap_or_else(|| rng.random());
        for _ in 0..STEPS_MAX {
            let index = self.table[modulo(hash, TABLE_SIZE)];
            if view.contains(index) {
                return Some(index);
            }
            hash = hash::mix(hash);
        }
        let pool = view.pool;
        (!pool.is_empty()).then(|| pool[modulo(hash, pool.len())])
    }
}

/// The hash modulo `bound`.
fn modulo(hash: u64, bound: usize) -> usize {
    (hash % bound as u64) as usize
}
