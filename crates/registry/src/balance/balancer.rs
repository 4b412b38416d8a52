//! [`Balancer`]: applies the list of instances, the outcomes of calls and health checks, and picks
//! instances.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use rand::rngs::SmallRng;

use super::{
    Class, EjectionOptions, Exclusion, InstanceKey, InstanceView, NoInstance, Options, Outcome,
    Selection, Selector,
    candidates::{Generations, Group, PickRequest, has_labels},
    state::{DEFAULT_RTT_SECS, EjectionState, InstanceState},
};
use crate::{Endpoint, Instance, Scheme, ServiceSettings, Ulid};

/// The most selectors for which the candidates are cached. A service has a few versions and
/// canaries. With more selectors than this, the cache is cleared and rebuilt, which costs time.
const GROUPS_MAX: usize = 64;

/// The options of one pick: which instances may take the call, and which were tried already.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context<'a> {
    /// Which instances may take the call.
    pub selector: Option<&'a Selector>,
    /// The hash of the call's key, for consistent hashing. Without it the hash is random.
    pub hash: Option<u64>,
    /// The instances that this call has already tried.
    pub tried: &'a [InstanceKey],
    /// Whether an ejected instance may be picked when no other one is left. See
    /// [`allow_ejected`](Self::allow_ejected).
    pub aside: bool,
}

impl Context<'_> {
    /// Sets whether an ejected instance may be picked when no other one is left.
    #[must_use]
    pub fn allow_ejected(mut self, allow: bool) -> Self {
        self.aside = allow;
        self
    }
}

/// The instance that was picked for a call.
#[derive(Debug)]
pub struct Pick {
    /// The instance's key, for [`Context::tried`].
    pub key: InstanceKey,
    /// The instance.
    pub instance: Arc<Instance>,
    /// Its endpoint with a scheme that the caller supports.
    pub endpoint: Arc<Endpoint>,
    /// To be returned to [`Balancer::done`].
    pub token: Token,
}

/// A running call. It must be ended with [`Balancer::done`], whatever its outcome.
#[derive(Debug)]
#[must_use]
pub struct Token {
    key: InstanceKey,
    call: u64,
    started: Duration,
    is_trial: bool,
    answered: bool,
}

/// Picks instances for the calls to one service. See the [module documentation](super).
#[derive(Debug)]
pub struct Balancer {
    /// The caller's own options, the service's settings and the caller's overrides, weakest first.
    own_options: Options,
    settings: ServiceSettings,
    overrides: Overrides,
    /// The options in effect.
    options: Options,
    /// Sorted by id, so that all callers have the same order.
    states: Vec<InstanceState>,
    index_by_key: BTreeMap<InstanceKey, usize>,
    groups: Groups,
    generations: Generations,
    next_key: u64,
    next_call: u64,
    /// When the next ejection ends.
    next_ejection_end: Option<Duration>,
    /// The median of all known latencies in seconds, for instances whose latency is unknown.
    default_rtt: f64,
    /// The number of instances with a known latency.
    sampled: usize,
    panics: u64,
    ejections: u64,
}

/// Options that replace the caller's own options and the service's settings, if they are set.
#[derive(Debug, Default)]
struct Overrides {
    settings: ServiceSettings,
    zone: Option<String>,
    slot: Option<u64>,
}

/// The candidates for each selection.
#[derive(Debug)]
struct Groups {
    /// The candidates for calls without a selector.
    unfiltered: Group,
    filtered: HashMap<Selection, Group>,
}

impl Groups {
    fn new() -> Self {
        Self {
            unfiltered: Group::new(),
            filtered: HashMap::new(),
        }
    }

    fn of(&mut self, selection: &Selection) -> &mut Group {
        if selection.is_empty() {
            return &mut self.unfiltered;
        }
        if self.filtered.len() >= GROUPS_MAX && !self.filtered.contains_key(selection) {
            self.filtered.clear();
        }
        let group = self.filtered.entry(selection.clone());
        group.or_insert_with(Group::new)
    }
}

impl Balancer {
    /// Creates a balancer without instances.
    pub fn new(options: Options) -> Self {
        Self {
            own_options: options.clone(),
            settings: ServiceSettings::default(),
            overrides: Overrides::default(),
            options,
            states: Vec::new(),
            index_by_key: BTreeMap::new(),
            groups: Groups::new(),
            // Higher than the generations of a new group.
            generations: Generations { list: 1, health: 1 },
            next_key: 0,
            next_call: 0,
            next_ejection_end: None,
            default_rtt: DEFAULT_RTT_SECS,
            sampled: 0,
            panics: 0,
            ejections: 0,
        }
    }

    /// Replaces the list of instances. The state of an instance is kept as long as its address and
    /// epoch stay the same. The instances of the first list start with their full share of calls,
    /// because they have been running before.
    pub fn apply(&mut self, instances: &[Arc<Instance>], now: Duration) {
        let is_first = self.generations.list == 1;
        let schemes = &self.options.schemes;

        // Instances without an epoch can have the same identity.
        let mut former: HashMap<_, Vec<InstanceState>> = HashMap::new();
        for state in std::mem::take(&mut self.states) {
            let states = former.entry(identity(&state.instance, schemes));
            states.or_default().push(state);
        }

        for instance in instances {
            let instance = Arc::clone(instance);
            let states = former.get_mut(&identity(&instance, schemes));
            let state = match states.and_then(|states| take_state(states, &instance.id)) {
                Some(mut state) => {
                    state.update(instance, schemes, now);
                    state
                }
                None => {
                    self.next_key += 1;
                    let mut state =
                        InstanceState::new(InstanceKey(self.next_key), instance, schemes, now);
                    if state.is_callable() && !is_first {
                        state.begin_slow_start(now);
                    }
                    state
                }
            };
            self.states.push(state);
        }

        self.states
            .sort_by(|a, b| a.instance.id.cmp(&b.instance.id));

        let states = self.states.iter().enumerate();
        self.index_by_key = states.map(|(index, state)| (state.key, index)).collect();
        self.generations.list += 1;
        self.update_default_rtt();
    }

    /// Applies the service's settings. An invalid setting is ignored and returned as an error.
    pub fn set_settings(&mut self, settings: &ServiceSettings) -> Result<(), String> {
        self.settings.clone_from(settings);
        self.update_options();
        self.own_options.with_settings(settings).1
    }

    /// Sets the caller's number among all callers, from which its subset of instances is derived.
    pub fn set_slot(&mut self, slot: Option<u64>) {
        self.own_options.slot = slot;
        self.update_options();
    }

    /// Sets options that take precedence over the caller's own options and the service's settings.
    pub(crate) fn set_overrides(
        &mut self,
        settings: ServiceSettings,
        zone: Option<String>,
        slot: Option<u64>,
    ) {
        self.overrides = Overrides {
            settings,
            zone,
            slot,
        };
        self.update_options();
    }

    fn update_options(&mut self) {
        // `set_settings` reports invalid settings.
        let (options, _) = self.own_options.with_settings(&self.settings);
        let (mut options, _) = options.with_settings(&self.overrides.settings);
        options.zone = self.overrides.zone.clone().or(options.zone);
        options.slot = self.overrides.slot.or(options.slot);
        if options != self.options {
            self.options = options;
            self.groups = Groups::new();
        }
    }

    /// Picks the instance for a call.
    pub fn pick(
        &mut self,
        context: &Context<'_>,
        now: Duration,
        rng: &mut SmallRng,
    ) -> Result<Pick, NoInstance> {
        let selection = Selection::from(context.selector.cloned().unwrap_or_default());
        self.pick_among(&[&selection], context, now, rng)
    }

    /// Picks from the first selection that has a healthy instance, or else from the first that has
    /// any instance. The selections replace the selector of the context. The error describes the
    /// first selection.
    pub(crate) fn pick_among(
        &mut self,
        selections: &[&Selection],
        context: &Context<'_>,
        now: Duration,
        rng: &mut SmallRng,
    ) -> Result<Pick, NoInstance> {
        self.end_ejections(now);
        if let [only] = selections {
            return self.pick_from(only, context, now, rng);
        }

        let healthy = selections.iter().find(|selection| {
            let group = self.groups.of(selection);
            group.refresh(
                &self.states,
                selection,
                &self.options,
                self.generations,
                rng,
            );
            group.has_healthy(&self.states, context.tried)
        });

        let mut first_error = None;
        for selection in healthy.into_iter().chain(selections) {
            match self.pick_from(selection, context, now, rng) {
                Ok(pick) => return Ok(pick),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_default())
    }

    fn pick_from(
        &mut self,
        selection: &Selection,
        context: &Context<'_>,
        now: Duration,
        rng: &mut SmallRng,
    ) -> Result<Pick, NoInstance> {
        let group = self.groups.of(selection);
        group.refresh(
            &self.states,
            selection,
            &self.options,
            self.generations,
            rng,
        );

        let request = PickRequest {
            hash: context.hash,
            tried: context.tried,
            allow_ejected: context.aside,
            default_rtt: self.default_rtt,
            now,
        };
        let chosen = group.choose(&self.states, &self.options, request, rng);

        // All candidates have an endpoint.
        let chosen = chosen.and_then(|index| Some((index, self.states[index].endpoint.clone()?)));
        let Some((index, endpoint)) = chosen else {
            let is_selected = |state: &InstanceState| {
                selection.matches(&state.instance)
                    && has_labels(&state.instance, &self.options.labels)
            };
            return Err(explain(&self.states, group, is_selected, context.tried));
        };

        self.panics += u64::from(group.is_in_panic());
        Ok(self.start_call(index, endpoint, now))
    }

    /// Reports that the response has started. This defines the latency, however long the rest of
    /// the response takes.
    pub fn answered(&mut self, token: &mut Token, now: Duration) {
        if token.answered {
            return;
        }
        token.answered = true;
        let Some(index) = self.index_by_key.get(&token.key).copied() else {
            return;
        };
        let state = &mut self.states[index];
        state.stop_waiting(token.call);
        if token.is_trial && state.ejection.trial_answered() {
            self.generations.health += 1;
        }
        self.record_latency(index, now.saturating_sub(token.started), now);
    }

    /// Reports the outcome of a call.
    pub fn done(&mut self, token: Token, outcome: Outcome, now: Duration) {
        // Without an index, the instance is no longer listed.
        let Some(index) = self.index_by_key.get(&token.key).copied() else {
            return;
        };

        let state = &mut self.states[index];
        state.in_flight = state.in_flight.saturating_sub(1);
        state.stop_waiting(token.call);

        let elapsed = now.saturating_sub(token.started);
        match outcome.class {
            Class::Failure | Class::Unreachable => {
                state.ewma.record_failure(outcome.retry_after, now);
            }
            // The elapsed time of a cancelled call is only a lower bound of the latency. It counts
            // if it is above the average.
            Class::Canceled
                if state
                    .ewma
                    .value()
                    .is_none_or(|rtt| rtt > elapsed.as_secs_f64()) => {}
            Class::Success | Class::Canceled if token.answered => {}
            Class::Success | Class::Canceled => self.record_latency(index, elapsed, now),
        }

        if let Some(options) = self.options.ejection {
            self.record_outcome(index, &token, outcome.class, &options, now);
        }
    }

    /// Sets the result of an instance's health checks.
    pub fn set_health(&mut self, key: InstanceKey, alive: bool) {
        let Some(index) = self.index_by_key.get(&key).copied() else {
            return;
        };
        if self.states[index].alive != alive {
            self.states[index].alive = alive;
            self.generations.health += 1;
        }
    }

    /// The instances and their state.
    pub fn instances(&self) -> impl Iterator<Item = InstanceView> + '_ {
        self.states.iter().map(InstanceState::view)
    }

    /// The instances that calls may go to. If the caller uses a subset, it needs no connection to
    /// the others, not even for health checks.
    pub(crate) fn candidates(&mut self, rng: &mut SmallRng) -> Vec<InstanceView> {
        let all = Selection::default();
        let groups = std::iter::once((&all, &mut self.groups.unfiltered));
        let groups = groups.chain(&mut self.groups.filtered);
        let mut is_candidate = vec![false; self.states.len()];
        for (selection, group) in groups {
            group.refresh(
                &self.states,
                selection,
                &self.options,
                self.generations,
                rng,
            );
            for (index, is_candidate) in is_candidate.iter_mut().enumerate() {
                *is_candidate |= group.contains(index);
            }
        }

        let states = self.states.iter().zip(is_candidate);
        states
            .filter(|(_, is_candidate)| *is_candidate)
            .map(|(state, _)| state.view())
            .collect()
    }

    /// The number of picks that ignored ejections, and the number of ejections.
    pub fn totals(&self) -> (u64, u64) {
        (self.panics, self.ejections)
    }

    fn start_call(&mut self, index: usize, endpoint: Arc<Endpoint>, now: Duration) -> Pick {
        self.next_call += 1;
        let state = &mut self.states[index];
        let is_trial = state.start_call(self.next_call, now);
        // The instance takes no other call until the trial has ended.
        self.generations.health += u64::from(is_trial);

        Pick {
            key: state.key,
            instance: Arc::clone(&state.instance),
            endpoint,
            token: Token {
                key: state.key,
                call: self.next_call,
                started: now,
                is_trial,
                answered: false,
            },
        }
    }

    fn record_latency(&mut self, index: usize, latency: Duration, now: Duration) {
        let ewma = &mut self.states[index].ewma;
        let is_first = ewma.value().is_none();
        ewma.record(latency, self.options.ewma_tau, now);
        if is_first {
            self.sampled += 1;
            // Each further sample changes the median less, so it is updated at every doubling of
            // their number.
            if self.sampled.is_power_of_two() {
                self.update_default_rtt();
            }
        }
    }

    fn update_default_rtt(&mut self) {
        let values = self.states.iter().filter_map(|state| state.ewma.value());
        let mut values: Vec<f64> = values.collect();
        self.sampled = values.len();
        let middle = values.len() / 2;
        self.default_rtt = if values.is_empty() {
            DEFAULT_RTT_SECS
        } else {
            *values.select_nth_unstable_by(middle, f64::total_cmp).1
        };
    }

    fn record_outcome(
        &mut self,
        index: usize,
        token: &Token,
        class: Class,
        options: &EjectionOptions,
        now: Duration,
    ) {
        let ejection = &mut self.states[index].ejection;
        let before = ejection.state();
        let failing = ejection.record(class, token.is_trial, options, now);
        if failing && (before != EjectionState::InService || self.may_eject()) {
            let state = &mut self.states[index];
            let salt = self.options.seed ^ state.hash;
            let until = state.ejection.eject(options, salt, now);
            self.next_ejection_end = Some(self.next_ejection_end.map_or(until, |at| at.min(until)));
            self.ejections += 1;
        }
        if self.states[index].ejection.state() != before {
            self.generations.health += 1;
        }
    }

    /// At most half of the instances may be ejected at a time, but always one.
    fn may_eject(&self) -> bool {
        let usable = || {
            let states = self.states.iter();
            states.filter(|state| state.is_callable())
        };
        let ejected = usable().filter(|state| state.ejection.is_ejected()).count();
        ejected < (usable().count() / 2).max(1)
    }

    /// Ends the ejections whose time has passed.
    fn end_ejections(&mut self, now: Duration) {
        if self.next_ejection_end.is_none_or(|at| now < at) {
            return;
        }
        self.next_ejection_end = None;
        for state in &mut self.states {
            if state.ejection.expire(now) {
                self.generations.health += 1;
            }
            if let EjectionState::Ejected { until } = state.ejection.state() {
                self.next_ejection_end =
                    Some(self.next_ejection_end.map_or(until, |at| at.min(until)));
            }
        }
    }
}

/// Identifies the same instance in two lists.
fn identity(instance: &Instance, schemes: &[Scheme]) -> (String, Ulid) {
    let address = match instance.endpoint(schemes) {
        Some(endpoint) => endpoint.address(),
        None => instance.id.clone(),
    };
    (address, instance.epoch)
}

/// Takes the state of the instance with this id or, if there is none, another state: the id of an
/// instance changes when discovery finds it in another layout.
fn take_state(states: &mut Vec<InstanceState>, id: &str) -> Option<InstanceState> {
    let same_id = states.iter().position(|state| state.instance.id == id);
    let index = same_id.or(states.len().checked_sub(1))?;
    Some(states.swap_remove(index))
}

/// Counts the instances by the reason for which they were excluded.
fn explain(
    states: &[InstanceState],
    group: &Group,
    is_selected: impl Fn(&InstanceState) -> bool,
    tried: &[InstanceKey],
) -> NoInstance {
    let tried: HashSet<InstanceKey> = tried.iter().copied().collect();
    let mut error = NoInstance {
        known: states.len(),
        ..NoInstance::default()
    };
    for (index, state) in states.iter().enumerate() {
        let count = match state.exclusion {
            Some(Exclusion::Disabled) => &mut error.disabled,
            Some(Exclusion::NotUp) => &mut error.not_up,
            Some(Exclusion::NoEndpoint) => &mut error.no_endpoint,
            Some(Exclusion::OnlyTls) => &mut error.only_tls,
            None if !group.contains(index) && !is_selected(state) => &mut error.not_selected,
            None if !group.contains(index) => &mut error.outside,
            None if tried.contains(&state.key) => &mut error.tried,
            None if !state.alive => &mut error.unhealthy,
            None => &mut error.ejected,
        };
        *count += 1;
    }
    error
}
