//! [`State`]: the clock, the reachable members and the failures, which all clients of a trial share.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use tokio::{
    sync::{SetOnce, watch},
    time::{Instant, sleep_until},
};
use tonic::transport::Endpoint;

use super::plan::{DURATION, Plan};

/// The failures of a trial, by the kind of client.
pub(super) type Failures = BTreeMap<&'static str, Failure>;

#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) count: usize,
    pub(super) first_error: String,
}

/// The period in which a killed member is down.
#[derive(Debug)]
pub(super) struct Outage {
    pub(super) member: usize,
    pub(super) start: Instant,
    pub(super) ended: SetOnce<()>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) plan: Plan,
    pub(super) endpoints: Vec<Endpoint>,
    /// The start of the measurement.
    pub(super) start: SetOnce<Instant>,
    /// Set when only the lease holders are left.
    pub(super) finished: SetOnce<()>,
    pub(super) outage: SetOnce<Outage>,
    /// Clients replace their connections when this number changes.
    pub(super) generation: watch::Sender<u32>,
    failures: Mutex<Failures>,
}

impl State {
    pub(super) fn new(plan: Plan, endpoints: Vec<Endpoint>) -> Self {
        Self {
            plan,
            endpoints,
            start: SetOnce::new(),
            finished: SetOnce::new(),
            outage: SetOnce::new(),
            generation: watch::Sender::new(0),
            failures: Mutex::default(),
        }
    }

    /// Waits until the measurement has run for `time`.
    pub(super) async fn reach(&self, time: Duration) {
        sleep_until(*self.start.wait().await + time).await;
    }

    /// Whether the measurement has run for `time`.
    pub(super) fn has_reached(&self, time: Duration) -> bool {
        self.start
            .get()
            .is_some_and(|start| start.elapsed() >= time)
    }

    /// An open loop: starts each request when it is due, even if earlier requests are unanswered.
    pub(super) async fn at_rate<F>(&self, per_sec: usize, request: impl FnMut(usize) -> F)
    where
        F: Future<Output = ()>,
    {
        let count = per_sec * DURATION.as_secs() as usize;
        let due = stream::iter(0..count).then(|index| async move {
            self.reach(DURATION * index as u32 / count as u32).await;
            index
        });
        due.for_each_concurrent(None, request).await;
    }

    pub(super) fn is_down(&self, member: usize) -> bool {
        self.outage_of(member)
            .is_some_and(|outage| !outage.ended.initialized())
    }

    pub(super) fn was_killed_since(&self, member: usize, time: Instant) -> bool {
        self.outage_of(member)
            .is_some_and(|outage| outage.start >= time)
    }

    fn outage_of(&self, member: usize) -> Option<&Outage> {
        self.outage.get().filter(|outage| outage.member == member)
    }

    pub(super) fn record_failure(&self, kind: &'static str, error: impl fmt::Display) {
        let mut failures = self.failures();
        let failure = failures.entry(kind).or_insert_with(|| Failure {
            count: 0,
            first_error: format!("{error:#}"),
        });
        failure.count += 1;
    }

    pub(super) fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
