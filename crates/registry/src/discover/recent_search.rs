//! [`RecentSearch`]: the result of the last search for services, for pages and checks that repeat.

use std::{collections::BTreeSet, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::ServiceName;

/// How long a caller waits for a running search before it takes the previous result.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The pause after a search is at least this multiple of its duration, to spare a large store.
const PAUSE_FACTOR: u32 = 50;

/// Clones share the result.
#[derive(Clone, Default)]
pub(crate) struct RecentSearch(watch::Sender<State>);

#[derive(Default)]
struct State {
    services: BTreeSet<ServiceName>,
    is_running: bool,
    /// When the last search ended, and how long it took.
    last: Option<(Instant, Duration)>,
}

impl RecentSearch {
    /// Whether the caller must start a search, and pass it to [`record`](Self::record).
    pub(crate) fn claim(&self, age_max: Duration) -> bool {
        self.0.send_if_modified(|state| {
            let is_old = |(ended, took): (Instant, Duration)| {
                ended.elapsed() >= age_max.max(took * PAUSE_FACTOR)
            };
            let is_due = !state.is_running && state.last.is_none_or(is_old);
            state.is_running |= is_due;
            is_due
        })
    }

    /// Runs a search. If it fails, the previous result stays.
    pub(crate) async fn record(
        self,
        search: impl Future<Output = crate::Result<BTreeSet<ServiceName>>>,
    ) {
        let started = Instant::now();
        let found = search.await;

        self.0.send_modify(|state| {
            state.is_running = false;
            if let Ok(services) = found {
                state.services = services;
                // A search that has waited for an election must not delay the next one for long.
                state.last = Some((Instant::now(), started.elapsed().min(2 * WAIT_MAX)));
            }
        });
    }

    pub(crate) async fn services(&self) -> BTreeSet<ServiceName> {
        let mut state = self.0.subscribe();
        drop(timeout(WAIT_MAX, state.wait_for(|state| !state.is_running)).await);
        self.0.borrow().services.clone()
    }
}
