//! Power of two choices: of two random instances, picks the one with the lower cost.
//!
//! Comparing two instead of all prevents all callers from choosing the same best instance at once.
//!
//! An instance that always loses would get no calls, and its recovery would go unnoticed. So the
//! loser is picked from time to time (a *forced* pick). Two conditions limit this: the loser has
//! not been picked for a second, as in go-zero (3 seconds in kratos), and at most every 20th pick
//! is forced. Without the second condition, a caller with many instances and few calls would almost
//! always pick the loser. A loser that has not answered its last call is not forced: that call will
//! show when it recovers.

use std::time::Duration;

use rand::rngs::SmallRng;

use super::View;

/// How long an instance must not have been picked before it is forced.
const FORCE_AFTER: Duration = Duration::from_secs(1);

/// At most one in this many picks is forced.
const FORCE_EVERY: u32 = 20;

/// Counts the picks since the last forced one.
#[derive(Debug, Default)]
pub(in crate::balance) struct P2c {
    since_forced: u32,
}

impl P2c {
    pub(super) fn choose(&mut self, view: &View<'_>, rng: &mut SmallRng) -> Option<usize> {
        let (a, b) = view.random_pair(rng)?;
        if a == b {
            return Some(a);
        }

        let cost = |index: usize| {
            view.states[index].cost(view.default_rtt, view.options.slow_start, view.now)
        };
        let (winner, loser) = if cost(b) < cost(a) { (b, a) } else { (a, b) };
        self.since_forced = self.since_forced.saturating_add(1);

        let unpicked = view.now.saturating_sub(view.states[loser].picked_at);
        if unpicked > FORCE_AFTER
            && self.since_forced >= FORCE_EVERY
            && !view.states[loser].awaits_last_response()
        {
            self.since_forced = 0;
            return Some(loser);
        }
        Some(winner)
    }
}
