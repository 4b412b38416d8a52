//! [`View`]: the state that a region acts on, with or without the global store.

use crate::{
    observer::Observer,
    snapshot::{State, Vote},
};

/// What the DNS server answers from.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct View {
    pub(crate) state: State,
    /// Whether this region reaches neither the global store nor most other regions.
    pub(crate) is_cut_off: bool,
}

impl View {
    /// Without the global store, the last state stays in effect. Only a region that is cut off uses its own
    /// votes: it may be the last one left.
    pub(crate) fn new(region: &str, state: &State, is_stale: bool, observer: &Observer) -> Self {
        let mut votes = observer.votes();
        votes.retain(|_, vote| *vote == Vote::Down);
        let others = state.plan.with_gateways().filter(|it| it.name != region);
        let missed = others.clone().filter(|it| votes.contains_key(&it.name));
        let (mut state, is_cut_off) = (
            state.clone(),
            is_stale && 2 * missed.count() > others.count(),
        );
        if is_cut_off {
            state.down = votes.into_keys().collect();
        }
        Self { state, is_cut_off }
    }
}
