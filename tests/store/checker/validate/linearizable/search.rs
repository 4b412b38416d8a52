//! Searches for a linearization: a legal order of calls that respects real time.
//!
//! This is Wing and Gong's algorithm with Lowe's cache. Calls and returns are in one list, ordered
//! by time. The first call that the model accepts is taken out of the list together with its
//! return. If the search reaches a return that is still in the list, the last choice was wrong and
//! is undone. Each set of calls taken, with the resulting state, is cached and not tried again.
//!
//! A call that is legal now and never changes the state is taken at once and for good, because no
//! other call depends on it. Otherwise the search would notice only at its return, many choices
//! later, that a read was skipped too long.

use std::{
    collections::HashSet,
    hash::{Hash, Hasher},
};

use crate::validate::hash::{FastBuildHasher, FastHasher};

/// A call of an operation on a model.
pub(super) struct Call<O> {
    /// The id of the operation in the history; several calls can belong to one operation.
    pub(super) id: u64,
    pub(super) call_ns: u64,
    pub(super) return_ns: u64,
    pub(super) op: O,
}

/// A sequential specification of a model.
pub(super) trait Model {
    /// The state of the model.
    type State: Clone + Hash;
    /// An operation together with its response.
    type Op;
    /// Returns the next state; `None` if the response is impossible in this state.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;
    /// Whether the operation is legal in this state and never changes any state.
    fn is_neutral(&self, state: &Self::State, op: &Self::Op) -> bool;
}

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// A legal order exists.
    Legal,
    /// No legal order exists. The fields are the operation at which the longest attempt failed, and
    /// the time of its return.
    Illegal(u64, u64),
    /// The search exceeded [`STEPS_MAX`].
    Undecided,
}

/// Maximum number of steps of one search. A legal history needs a few steps per call.
const STEPS_MAX: u64 = 5_000_000;

/// A call or a return in the list, with its neighbours.
struct Entry {
    call: usize,
    returns: bool,
    prev: usize,
    next: usize,
}

struct List {
    entries: Vec<Entry>,
    /// For each call, the positions of its call and of its return.
    ends: Vec<(usize, usize)>,
}

/// The position of the list's head, which is neither a call nor a return. It also marks the end of
/// the list.
const HEAD: usize = 0;

impl List {
    fn new<O>(calls: &[Call<O>]) -> Self {
        let mut order: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * calls.len());
        for (at, call) in calls.iter().enumerate() {
            // At the same time, calls come before returns: such operations overlap.
            order.push((call.call_ns, false, at));
            order.push((call.return_ns, true, at));
        }
        order.sort_unstable();

        let last = order.len();
        let head = Entry {
            call: usize::MAX,
            returns: false,
            prev: last,
            next: if last == 0 { HEAD } else { 1 },
        };

        let mut ends = vec![(0, 0); calls.len()];
        let mut entries = vec![head];
        for (at, (_, returns, call)) in order.into_iter().enumerate() {
            let place = at + 1;
            match returns {
                true => ends[call].1 = place,
                false => ends[call].0 = place,
            }
            entries.push(Entry {
                call,
                returns,
                prev: at,
                next: if place == last { HEAD } else { place + 1 },
            });
        }
        Self { entries, ends }
    }

    fn unlink(&mut self, place: usize) {
        let Entry { prev, next, .. } = self.entries[place];
        self.entries[prev].next = next;
        self.entries[next].prev = prev;
    }

    fn relink(&mut self, place: usize) {
        let Entry { prev, next, .. } = self.entries[place];
        self.entries[prev].next = place;
        self.entries[next].prev = place;
    }

    fn take_out(&mut self, call: usize) {
        let (begins, returns) = self.ends[call];
        self.unlink(begins);
        self.unlink(returns);
    }

    fn put_back(&mut self, call: usize) {
        let (begins, returns) = self.ends[call];
        self.relink(returns);
        self.relink(begins);
    }
}

/// A call that was taken out of the list.
struct TakenCall<S> {
    call: usize,
    /// The previous state, if other calls can be tried from it.
    before: Option<S>,
}

/// Searches for a legal order of `calls`, from the state `first`.
pub(super) fn search<T: Model>(model: &T, first: T::State, calls: &[Call<T::Op>]) -> SearchResult {
    let mut list = List::new(calls);
    let mut state = first;
    let mut taken: Vec<TakenCall<T::State>> = Vec::new();
    let mut tried: HashSet<(u64, u64), FastBuildHasher> = HashSet::default();
    let mut set = 0;

    let mut furthest = (0, HEAD);
    let mut place = HEAD;
    for _ in 0..STEPS_MAX {
        if list.entries[HEAD].next == HEAD {
            return SearchResult::Legal;
        }
        if place == HEAD {
            while let Some(call) = neutral_call(model, &state, &list, calls) {
                set ^= zobrist(call);
                taken.push(TakenCall { call, before: None });
                list.take_out(call);
            }
            place = list.entries[HEAD].next;
            continue;
        }

        let Entry {
            call,
            returns,
            next,
            ..
        } = list.entries[place];

        if !returns {
            let after = model.step(&state, &calls[call].op);
            let after = after.filter(|after| tried.insert((set ^ zobrist(call), digest(after))));
            match after {
                Some(after) => {
                    set ^= zobrist(call);
                    let before = Some(std::mem::replace(&mut state, after));
                    taken.push(TakenCall { call, before });
                    list.take_out(call);
                    place = HEAD;
                }
                None => place = next,
            }
            continue;
        }

        if taken.len() >= furthest.0 {
            furthest = (taken.len(), call);
        }

        let Some((call, before)) = undo(&mut taken, &mut list, &mut set) else {
            let stuck = &calls[furthest.1];
            return SearchResult::Illegal(stuck.id, stuck.return_ns);
        };

        state = before;
        place = list.entries[list.ends[call].0].next;
    }
    SearchResult::Undecided
}

/// Returns a call that can come next, is legal and never changes the state.
fn neutral_call<T: Model>(
    model: &T,
    state: &T::State,
    list: &List,
    calls: &[Call<T::Op>],
) -> Option<usize> {
    let mut place = list.entries[HEAD].next;
    while place != HEAD && !list.entries[place].returns {
        let call = list.entries[place].call;
        if model.is_neutral(state, &calls[call].op) {
            return Some(call);
        }
        place = list.entries[place].next;
    }
    None
}

/// Undoes calls up to and including the last one that was a choice. Returns this call and the state
/// before it.
fn undo<S>(taken: &mut Vec<TakenCall<S>>, list: &mut List, set: &mut u64) -> Option<(usize, S)> {
    while let Some(TakenCall { call, before }) = taken.pop() {
        *set ^= zobrist(call);
        list.put_back(call);
        if let Some(before) = before {
            return Some((call, before));
        }
    }
    None
}

/// A random number for each call (splitmix64), so that the XOR over a set of calls identifies the
/// set.
fn zobrist(call: usize) -> u64 {
    let mut mixed = (call as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn digest(state: &impl Hash) -> u64 {
    let mut hasher = FastHasher::default();
    state.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A register that stores a number.
    struct Register;

    enum Op {
        Write(u32),
        Read(u32),
    }

    impl Model for Register {
        type State = u32;
        type Op = Op;

        fn step(&self, state: &u32, op: &Op) -> Option<u32> {
            match op {
                Op::Write(value) => Some(*value),
                Op::Read(value) => (state == value).then_some(*state),
            }
        }

        fn is_neutral(&self, state: &u32, op: &Op) -> bool {
            matches!(op, Op::Read(value) if value == state)
        }
    }

    fn found(calls: Vec<(u64, u64, Op)>) -> SearchResult {
        let calls: Vec<_> = calls
            .into_iter()
            .zip(0..)
            .map(|((call_ns, return_ns, op), id)| Call {
                id,
                call_ns,
                return_ns,
                op,
            })
            .collect();
        search(&Register, 0, &calls)
    }

    #[test]
    fn overlapping_calls_may_come_in_any_order() {
        let calls = vec![
            (0, 10, Op::Write(1)),
            (1, 9, Op::Read(0)),
            (2, 8, Op::Read(1)),
        ];
        assert_eq!(found(calls), SearchResult::Legal);
    }

    #[test]
    fn real_time_is_respected() {
        let calls = vec![(0, 1, Op::Write(1)), (2, 3, Op::Read(0))];
        assert_eq!(found(calls), SearchResult::Illegal(1, 3));
        let calls = vec![
            (0, 10, Op::Write(1)),
            (1, 2, Op::Read(1)),
            (3, 4, Op::Read(0)),
        ];
        assert_eq!(found(calls), SearchResult::Illegal(2, 4));
    }
}
