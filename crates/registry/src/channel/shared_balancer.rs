//! [`SharedBalancer`]: the balancer of one service, shared by its calls, its health checks and
//! discovery.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use catena_client::cadence;
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use rand::{SeedableRng, rngs::SmallRng};
use tokio::{sync::watch, time::Instant};
use tracing::{debug, warn};

use super::{Error, Preferences, attempt_trace::AttemptTrace, preferences::FollowedPreferences};
use crate::{
    Change, ClientSlot, Endpoint, Instance, Scheme, ServiceName,
    balance::{
        Balancer, Class, Context, InstanceKey, InstanceView, NoInstance, Options, Outcome, Pick,
        Selection, Token,
    },
};

/// A timeout counts as a failure of the instance only if the attempt had at least this much time.
/// Otherwise, calls with a timeout of a millisecond could eject instances for all calls of the
/// channel.
const COUNTED_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// Counters of a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of calls.
    pub calls: u64,
    /// The number of retries.
    pub repeats: u64,
    /// The number of picks that ignored ejections because too many instances were ejected.
    pub panics: u64,
    /// The number of ejections.
    pub ejections: u64,
}

/// A service's balancer, with the clock and the random generator that drive it.
#[derive(Debug)]
pub(crate) struct SharedBalancer {
    service: ServiceName,
    state: Mutex<State>,
    /// The balancer's times are relative to this moment.
    origin: Instant,
    synced: watch::Sender<bool>,
    restarting: watch::Sender<bool>,
    pub(super) has_had_instances: AtomicBool,
    calls: AtomicU64,
    repeats: AtomicU64,
    /// The time of the last call, in milliseconds since `origin`.
    called_at_ms: AtomicU64,
}

#[derive(Debug)]
struct State {
    balancer: Balancer,
    rng: SmallRng,
    preferences: Option<FollowedPreferences>,
}

impl SharedBalancer {
    pub(super) fn new(service: ServiceName, schemes: Vec<Scheme>, options: Options) -> Self {
        let options = Options { schemes, ..options };
        let rng = SmallRng::from_rng(&mut rand::rng());
        let balancer = Balancer::new(options);
        Self {
            service,
            state: Mutex::new(State {
                balancer,
                rng,
                preferences: None,
            }),
            origin: Instant::now(),
            synced: watch::Sender::new(false),
            restarting: watch::Sender::new(false),
            has_had_instances: AtomicBool::new(false),
            calls: AtomicU64::new(0),
            repeats: AtomicU64::new(0),
            called_at_ms: AtomicU64::new(0),
        }
    }

    pub(super) fn service(&self) -> &ServiceName {
        &self.service
    }

    /// Uses these preferences, and their changes, from the next pick on.
    pub(super) fn follow_preferences(&self, preferences: watch::Receiver<Preferences>) {
        let state = &mut *self.state.lock();
        state.preferences = Some(FollowedPreferences::new(preferences, &mut state.balancer));
    }

    /// Whether discovery has read the store. Every change of the instances notifies the receiver.
    pub(super) fn synced(&self) -> watch::Receiver<bool> {
        self.synced.subscribe()
    }

    /// Whether an instance is restarting. The value is true from before the balancer loses that instance
    /// until after it has the instance again.
    pub(super) fn restarting(&self) -> watch::Receiver<bool> {
        self.restarting.subscribe()
    }

    /// Picks an instance from one of the selections.
    pub(super) fn pick(
        self: &Arc<Self>,
        selections: &[&Selection],
        context: &Context<'_>,
    ) -> Result<(PickedInstance, CallGuard), NoInstance> {
        let now = self.now();
        let state = &mut *self.state.lock();
        if let Some(preferences) = &mut state.preferences {
            preferences.refresh(&mut state.balancer);
        }

        let Pick {
            key,
            instance,
            endpoint,
            token,
        } = state
            .balancer
            .pick_among(selections, context, now, &mut state.rng)?;

        let picked = PickedInstance {
            key,
            instance,
            endpoint,
        };

        let guard = CallGuard {
            balancer: Arc::clone(self),
            token: Some(token),
            started: self.origin + now,
            trace: None,
        };
        Ok((picked, guard))
    }

    pub(super) fn count_call(&self) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let now = u64::try_from(self.now().as_millis()).unwrap_or(u64::MAX);
        self.called_at_ms.store(now, Ordering::Relaxed);
    }

    pub(super) fn count_retry(&self) {
        self.repeats.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn totals(&self) -> Totals {
        let (panics, ejections) = self.state.lock().balancer.totals();
        Totals {
            calls: self.calls.load(Ordering::Relaxed),
            repeats: self.repeats.load(Ordering::Relaxed),
            panics,
            ejections,
        }
    }

    /// The instances and their state.
    pub(crate) fn instances(&self) -> Vec<InstanceView> {
        self.state.lock().balancer.instances().collect()
    }

    /// The instances that calls may go to.
    pub(crate) fn candidates(&self) -> Vec<InstanceView> {
        let state = &mut *self.state.lock();
        state.balancer.candidates(&mut state.rng)
    }

    /// Sets the result of the health checks of an instance.
    pub(crate) fn set_health(&self, key: InstanceKey, alive: bool) {
        self.state.lock().balancer.set_health(key, alive);
    }

    /// The time since the last call, or since the balancer was created.
    pub(crate) fn unused_for(&self) -> Duration {
        let called_at = Duration::from_millis(self.called_at_ms.load(Ordering::Relaxed));
        self.now().saturating_sub(called_at)
    }

    pub(crate) fn has_running_calls(&self) -> bool {
        let state = self.state.lock();
        state.balancer.instances().any(|view| view.in_flight > 0)
    }

    pub(crate) fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    fn set_slot(&self, number: u32) {
        debug!(service = %self.service, number, "client slot changed");
        let balancer = &mut self.state.lock().balancer;
        balancer.set_slot(Some(u64::from(number)));
    }

    fn apply(&self, change: &Change) {
        self.has_had_instances
            .fetch_or(!change.all.is_empty(), Ordering::Relaxed);

        let is_restarting = change.all.iter().any(|instance| instance.is_restarting());
        if is_restarting {
            self.restarting.send_replace(true);
        }

        let now = self.now();
        let result = {
            let balancer = &mut self.state.lock().balancer;
            balancer.apply(&change.all, now);
            balancer.set_settings(&change.settings)
        };
        if let Err(reason) = result {
            warn!(service = %self.service, reason, "invalid service setting ignored");
        }

        debug!(
            service = %self.service,
            instances = change.all.len(),
            revision = change.revision,
            stale = change.stale,
            "instances changed"
        );
        self.restarting.send_replace(is_restarting);
        self.synced.send_replace(change.synced);
    }
}

/// Applies changes of the service until the future is dropped. When `changes` ends, the last known
/// instances remain. The future holds `slot`, whose number selects the subset of instances. `sweep`
/// is called after each change and at the interval `every`.
pub(super) async fn follow_service(
    balancer: Arc<SharedBalancer>,
    changes: impl Stream<Item = Change> + Send,
    slot: Option<ClientSlot>,
    every: Duration,
    sweep: impl Fn(&[InstanceView]) + Send,
) {
    let mut changes = pin!(changes.fuse());
    let mut numbers = slot.as_ref().map(ClientSlot::number);
    loop {
        tokio::select! {
            Some(change) = changes.next() => balancer.apply(&change),
            Some(number) = next_number(&mut numbers) => balancer.set_slot(number),
            () = cadence::pause(every) => {}
        }
        sweep(&balancer.instances());
    }
}

/// Waits for the next number of the slot, forever if there is no slot. The slot has no number while
/// the store is unreachable; the balancer then keeps the last one.
async fn next_number(numbers: &mut Option<watch::Receiver<Option<u32>>>) -> Option<u32> {
    if let Some(receiver) = numbers {
        while receiver.changed().await.is_ok() {
            let number = *receiver.borrow_and_update();
            if number.is_some() {
                return number;
            }
        }
        // The registry is closed and the slot released.
        *numbers = None;
    }
    std::future::pending().await
}

/// The instance picked for an attempt.
#[derive(Clone, Debug)]
pub(super) struct PickedInstance {
    pub(super) key: InstanceKey,
    pub(super) instance: Arc<Instance>,
    pub(super) endpoint: Arc<Endpoint>,
}

/// Counts a running attempt. Dropping it without [`done`](Self::done) reports the attempt as
/// cancelled.
#[derive(Debug)]
pub(super) struct CallGuard {
    balancer: Arc<SharedBalancer>,
    token: Option<Token>,
    started: Instant,
    pub(super) trace: Option<AttemptTrace>,
}

impl CallGuard {
    /// Reports that the response has started.
    pub(super) fn answered(&mut self) {
        if let Some(token) = &mut self.token {
            let now = self.balancer.now();
            self.balancer.state.lock().balancer.answered(token, now);
            if let Some(trace) = &mut self.trace {
                trace.latency = Some((self.balancer.origin + now) - self.started);
            }
        }
    }

    /// Reports the outcome.
    pub(super) fn done(mut self, outcome: Outcome) {
        self.end(outcome);
    }

    /// Reports that the call's deadline has passed.
    pub(super) fn timed_out(self, deadline: Instant) {
        let limit = deadline.saturating_duration_since(self.started);
        self.done(Outcome::from(match limit >= COUNTED_TIMEOUT_MIN {
            true => Class::Failure,
            false => Class::Canceled,
        }));
    }

    fn end(&mut self, outcome: Outcome) {
        if let Some(trace) = self.trace.take() {
            trace.finish(outcome.class, self.started);
        }
        if let Some(token) = self.token.take() {
            let now = self.balancer.now();
            self.balancer
                .state
                .lock()
                .balancer
                .done(token, outcome, now);
        }
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        self.end(Outcome::from(Class::Canceled));
    }
}

/// The error of a call for which no instance is available.
pub(super) fn no_instance(
    balancer: &SharedBalancer,
    why: NoInstance,
    last: Option<Arc<Error>>,
) -> Error {
    Error::NoInstance {
        service: balancer.service.to_string(),
        why,
        last,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::health::{self, Probe};

    /// Counts the health checks.
    struct CountingProbe(Arc<AtomicU64>);

    impl Probe for CountingProbe {
        async fn probe(
            &self,
            _key: InstanceKey,
            _endpoint: &Endpoint,
        ) -> Result<(), health::Failure> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }
    }

    /// Each check takes a millisecond.
    #[derive(Default)]
    struct SlowProbe {
        checks: AtomicU64,
        running: AtomicU64,
        running_max: AtomicU64,
    }

    impl Probe for Arc<SlowProbe> {
        async fn probe(
            &self,
            _key: InstanceKey,
            _endpoint: &Endpoint,
        ) -> Result<(), health::Failure> {
            let running = self.running.fetch_add(1, Ordering::Relaxed) + 1;
            self.running_max.fetch_max(running, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.running.fetch_sub(1, Ordering::Relaxed);
            self.checks.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }
    }

    fn balancer_with(instances: u64) -> Arc<SharedBalancer> {
        let service = ServiceName::new("user").unwrap();
        let instance = |number: u64| {
            let endpoints = vec![format!("grpc://h{number}:1").parse().unwrap()];
            let id = number.to_string();
            Arc::new(Instance::new(service.clone(), &id, endpoints))
        };
        let instances: Vec<_> = (0..instances).map(instance).collect();
        let balancer = SharedBalancer::new(service.clone(), vec![Scheme::Grpc], Options::default());
        let state = &balancer.state;
        state.lock().balancer.apply(&instances, Duration::ZERO);
        Arc::new(balancer)
    }

    #[tokio::test(start_paused = true)]
    async fn many_instances_are_checked_few_at_a_time() {
        const INSTANCES: u64 = 200;
        let probe = Arc::new(SlowProbe::default());
        let options = health::Options {
            interval: Duration::from_secs(1),
            concurrency: 2,
            ..health::Options::default()
        };
        let running = health::run(balancer_with(INSTANCES), Arc::clone(&probe), options);
        let _elapsed = tokio::time::timeout(Duration::from_secs(10), running).await;
        let checks = probe.checks.load(Ordering::Relaxed);
        assert!(checks > 7 * INSTANCES, "{checks} checks in 10 intervals");
        assert_eq!(probe.running_max.load(Ordering::Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn health_checks_pause_only_without_running_calls() {
        const HOUR: Duration = Duration::from_secs(3600);

        let balancer = balancer_with(1);
        let checks = Arc::new(AtomicU64::new(0));
        let checks_in_an_hour = async || {
            let before = checks.load(Ordering::Relaxed);
            let probe = CountingProbe(Arc::clone(&checks));
            let running = health::run(Arc::clone(&balancer), probe, health::Options::default());
            let _elapsed = tokio::time::timeout(HOUR, running).await;
            checks.load(Ordering::Relaxed) - before
        };

        let (_picked, call) = balancer
            .pick(&[&Selection::default()], &Context::default())
            .unwrap();
        assert!(checks_in_an_hour().await > 600);
        drop(call);
        assert_eq!(checks_in_an_hour().await, 0);
    }

    #[tokio::test]
    async fn number_after_a_lost_one_is_noticed_at_once() {
        let (slot, numbers) = watch::channel(Some(1));
        let mut numbers = Some(numbers);
        let mut next = pin!(next_number(&mut numbers));
        slot.send_replace(None);
        assert_eq!(next.as_mut().now_or_never(), None);
        slot.send_replace(Some(2));
        assert_eq!(next.await, Some(2));
    }
}
