//! The candidates for calls with the same selector.
//!
//! A group has one tier, or two if there are instances in the caller's zone. The *members* of a
//! tier are those in the caller's subset or, while all of them fail their health checks, all
//! instances. The *pool* of a tier contains the healthy members, and is updated when the health of
//! any instance changes.

use std::time::Duration;

use rand::{RngExt, rngs::SmallRng};

use super::{Fallback, Selection, has_labels, subset, zone};
use crate::balance::{
    InstanceKey, Options,
    rule::{Rule, View},
    state::InstanceState,
};

/// The tiers for one selector.
#[derive(Debug)]
pub(in crate::balance) struct Group {
    tiers: Vec<Tier>,
    /// The instances in the caller's subset, of both tiers.
    subset: Vec<usize>,
    /// Whether the members are all instances, because none in the subset is alive.
    beyond_subset: bool,
    /// The generations of the list and of the health from which the group was computed.
    list_generation: u64,
    health_generation: u64,
    panic: bool,
}

#[derive(Debug)]
struct Tier {
    /// Indexes into the balancer's list, in ascending order, as in `pool`.
    members: Vec<usize>,
    pool: Vec<usize>,
    healthy: usize,
    rule: Rule,
}

/// Counters of changes to the list of instances and to their health.
#[derive(Clone, Copy, Debug)]
pub(in crate::balance) struct Generations {
    pub(in crate::balance) list: u64,
    pub(in crate::balance) health: u64,
}

/// The inputs of a pick within a group.
#[derive(Clone, Copy, Debug)]
pub(in crate::balance) struct PickRequest<'a> {
    pub(in crate::balance) hash: Option<u64>,
    pub(in crate::balance) tried: &'a [InstanceKey],
    pub(in crate::balance) allow_ejected: bool,
    pub(in crate::balance) default_rtt: f64,
    pub(in crate::balance) now: Duration,
}

impl<'a> PickRequest<'a> {
    fn view(
        &self,
        states: &'a [InstanceState],
        pool: &'a [usize],
        options: &'a Options,
    ) -> View<'a> {
        View {
            states,
            pool,
            options,
            hash: self.hash,
            default_rtt: self.default_rtt,
            now: self.now,
        }
    }

    fn untried(&self, states: &[InstanceState], indexes: &[usize]) -> Vec<usize> {
        let indexes = indexes.iter().copied();
        indexes
            .filter(|index| !self.tried.contains(&states[*index].key))
            .collect()
    }
}

impl Group {
    /// An empty group that is older than any generation.
    pub(in crate::balance) fn new() -> Self {
        Self {
            tiers: Vec::new(),
            subset: Vec::new(),
            beyond_subset: false,
            list_generation: 0,
            health_generation: 0,
            panic: false,
        }
    }

    /// Updates the group to the given generations.
    pub(in crate::balance) fn refresh(
        &mut self,
        states: &[InstanceState],
        selection: &Selection,
        options: &Options,
        generations: Generations,
        rng: &mut SmallRng,
    ) {
        let list_changed = self.list_generation != generations.list;
        if list_changed {
            self.set_members(states, selection, options, options.slot, rng);
            let members = self.tiers.iter().flat_map(|tier| &tier.members);
            self.subset = members.copied().collect();
            self.beyond_subset = false;
            self.list_generation = generations.list;
        }

        if list_changed || self.health_generation != generations.health {
            let beyond_subset = !self.subset.iter().any(|index| states[*index].alive);
            if beyond_subset != self.beyond_subset {
                let slot = options.slot.filter(|_| !beyond_subset);
                self.set_members(states, selection, options, slot, rng);
                self.beyond_subset = beyond_subset;
            }
            self.set_pools(states, options.panic_threshold);
            self.health_generation = generations.health;
        }
    }

    /// Whether ejections are ignored because too many instances are ejected.
    pub(in crate::balance) fn is_in_panic(&self) -> bool {
        self.panic
    }

    /// Whether a healthy member is not among `tried`.
    pub(in crate::balance) fn has_healthy(
        &self,
        states: &[InstanceState],
        tried: &[InstanceKey],
    ) -> bool {
        let members = self.tiers.iter().flat_map(|tier| &tier.members);
        let mut members = members.map(|index| &states[*index]);
        members.any(|state| state.is_healthy() && !tried.contains(&state.key))
    }

    /// Whether the instance at `index` is a member.
    pub(in crate::balance) fn contains(&self, index: usize) -> bool {
        self.tiers
            .iter()
            .any(|tier| tier.members.binary_search(&index).is_ok())
    }

    /// Picks an instance and returns its index. `None` if none is left.
    pub(in crate::balance) fn choose(
        &mut self,
        states: &[InstanceState],
        options: &Options,
        request: PickRequest<'_>,
        rng: &mut SmallRng,
    ) -> Option<usize> {
        let spills_over = match self.tiers.as_slice() {
            [local, _rest] => {
                let share = zone::local_share(local.healthy, local.members.len());
                share < 1.0 && rng.random::<f64>() >= share
            }
            _ => false,
        };

        let mut order = [0, 1];
        if spills_over {
            order.reverse();
        }

        let chosen = order.into_iter().find_map(|tier| {
            let tier = self.tiers.get_mut(tier)?;
            tier.choose(states, options, request, rng)
        });
        if chosen.is_some() || !request.allow_ejected {
            return chosen;
        }

        order.into_iter().find_map(|tier| {
            let tier = self.tiers.get_mut(tier)?;
            tier.choose_ejected(states, options, request, rng)
        })
    }

    /// Sets the members to the subset of `slot`, or to all instances.
    fn set_members(
        &mut self,
        states: &[InstanceState],
        selection: &Selection,
        options: &Options,
        slot: Option<u64>,
        rng: &mut SmallRng,
    ) {
        let eligible = eligible(states, selection, options);
        let in_zone = |index: &usize| {
            let zone = options.zone.as_ref();
            zone.is_some() && states[*index].instance.zone.as_ref() == zone
        };
        let (local, rest): (Vec<_>, Vec<_>) = eligible.into_iter().partition(in_zone);
        let parts = [local, rest].into_iter().filter(|part| !part.is_empty());

        let mut former = std::mem::take(&mut self.tiers).into_iter();
        for part in parts {
            let members = match slot {
                None => part,
                Some(slot) => subset::indexes(part.len(), options.subset, slot)
                    .into_iter()
                    .map(|index| part[index])
                    .collect(),
            };

            let rule = former.next().map(|tier| tier.rule);
            let mut rule = rule.unwrap_or_else(|| Rule::new(options.algorithm, rng));
            rule.set_members(&members, states);
            self.tiers.push(Tier {
                members,
                pool: Vec::new(),
                healthy: 0,
                rule,
            });
        }
    }

    fn set_pools(&mut self, states: &[InstanceState], panic_threshold: f64) {
        let mut healthy = 0;
        let mut all = 0;
        for tier in &mut self.tiers {
            let members = tier.members.iter().copied();
            tier.pool = members
                .filter(|index| states[*index].is_healthy())
                .collect();
            tier.healthy = tier.pool.len();
            healthy += tier.healthy;
            all += tier.members.len();
        }

        self.panic = (healthy as f64) < panic_threshold * all as f64;
        if self.panic {
            self.ignore_ejections(states);
        }

        for tier in &mut self.tiers {
            tier.rule.set_pool(&tier.pool, states);
        }
    }

    /// Adds the ejected instances to the pools again. Instances that failed their health checks are
    /// added only if all instances failed them.
    fn ignore_ejections(&mut self, states: &[InstanceState]) {
        let alive = |index: &usize| states[*index].alive;
        let none_alive = !self.tiers.iter().flat_map(|tier| &tier.members).any(alive);
        for tier in &mut self.tiers {
            let members = tier.members.iter().copied();
            tier.pool = members.filter(|index| none_alive || alive(index)).collect();
        }
    }
}

impl Tier {
    fn choose(
        &mut self,
        states: &[InstanceState],
        options: &Options,
        request: PickRequest<'_>,
        rng: &mut SmallRng,
    ) -> Option<usize> {
        if request.tried.is_empty() {
            let view = request.view(states, &self.pool, options);
            return self.rule.choose(&view, rng);
        }
        let untried = request.untried(states, &self.pool);
        let view = request.view(states, &untried, options);
        self.rule.choose_again(&view, rng)
    }

    /// Picks among all members that pass their health checks, ejected or not.
    fn choose_ejected(
        &mut self,
        states: &[InstanceState],
        options: &Options,
        request: PickRequest<'_>,
        rng: &mut SmallRng,
    ) -> Option<usize> {
        let mut untried = request.untried(states, &self.members);
        untried.retain(|index| states[*index].alive);
        let view = request.view(states, &untried, options);
        self.rule.choose_again(&view, rng)
    }
}

/// The indexes of the instances that may take calls with `selection`.
fn eligible(states: &[InstanceState], selection: &Selection, options: &Options) -> Vec<usize> {
    let usable = |admits: &dyn Fn(&InstanceState) -> bool| -> Vec<usize> {
        let states = states.iter().enumerate();
        states
            .filter(|(_, state)| state.is_callable() && admits(state))
            .map(|(index, _)| index)
            .collect()
    };

    let always = |state: &InstanceState| has_labels(&state.instance, &options.labels);
    let mut eligible = usable(&|state| always(state) && selection.matches(&state.instance));
    if eligible.is_empty() && selection.selector.otherwise == Fallback::Any {
        eligible = usable(&always);
    }
    if eligible
        .iter()
        .any(|index| states[*index].instance.weight > 0)
    {
        eligible.retain(|index| states[*index].instance.weight > 0);
    }
    eligible
}
