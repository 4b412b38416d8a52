//! The rules, as pure functions: which regions are down, which get clients, and which writes.

use std::time::Duration;

use crate::{
    plan::{Plan, Region},
    snapshot::{Snapshot, State, Vote},
};

/// The time after which the report of an observer that is cut off no longer counts.
pub(crate) const REPORT_TTL: Duration = Duration::from_secs(10);

impl State {
    /// Lower is better: a drained region is better than one that is down.
    fn rank(&self, region: &Region) -> (bool, bool) {
        (
            self.down.contains(&region.name),
            self.drained.contains(&region.name),
        )
    }

    fn best<'a>(&self, regions: impl Iterator<Item = &'a Region> + Clone) -> Vec<&'a Region> {
        let best = regions.clone().map(|it| self.rank(it)).min();
        regions.filter(|it| Some(self.rank(it)) == best).collect()
    }

    /// The regions that get clients. If all regions are down, the observers may be wrong, so all get them.
    pub(crate) fn serving(&self) -> Vec<&Region> {
        self.best(self.plan.with_gateways())
    }

    /// The region that gets the clients for which `home` is the nearest.
    pub(crate) fn destination(&self, home: &Region) -> Option<&Region> {
        let serving = self.serving();
        let mut preferred = [&home.name].into_iter().chain(&home.fallback);
        let found = preferred.find_map(|name| serving.iter().find(|it| it.name == *name));
        found.or(serving.first()).copied()
    }
}

impl Snapshot {
    /// The observers in `plan` that have this opinion of a region.
    pub(crate) fn voters<'a>(&self, plan: &'a Plan, region: &str, vote: Vote) -> Vec<&'a str> {
        let has_voted = |name: &&str| {
            self.reports.get(*name).and_then(|it| it.votes.get(region)) == Some(&vote)
        };
        plan.regions
            .iter()
            .map(|it| it.name.as_str())
            .filter(has_voted)
            .collect()
    }

    /// Applies the reports. Each change of health needs a majority of the observers that report: both of
    /// two, so that a wrong one moves nothing, or the last one alone.
    pub(crate) fn next_state(&self, plan: &Plan, now_ms: i64) -> State {
        let mut next = State {
            plan: plan.clone(),
            ..State::default()
        };

        let observers = plan.regions.iter().map(|it| &it.name);
        let reporting = observers
            .filter(|it| self.reports.contains_key(*it))
            .count();
        for Region { name, gateway, .. } in &plan.regions {
            let is_agreed = |vote| 2 * self.voters(plan, name, vote).len() > reporting;
            // A region that is added later gets no clients before it has passed its probes.
            let is_new = gateway.is_some()
                && !self.state.plan.regions.is_empty()
                && self.state.plan.with_gateways().all(|it| it.name != *name);
            let was_down = is_new || self.state.down.contains(name);
            if is_agreed(Vote::Down) || (was_down && !is_agreed(Vote::Up)) {
                next.down.insert(name.clone());
            }

            next.drained.extend(self.state.drained.get(name).cloned());
            if !self.reports.contains_key(name) {
                let known = self.state.silent_since_ms.get(name).copied();
                let since = known.unwrap_or(now_ms - REPORT_TTL.as_millis() as i64);
                next.silent_since_ms.insert(name.clone(), since);
            }
        }
        next
    }

    /// The region that should hold the lease. The present writer keeps it unless another region is better.
    pub(crate) fn next_writer(&self) -> Option<&Region> {
        let can_write = |it: &&Region| {
            self.is_writer(&it.name) || self.reports.get(&it.name).is_some_and(|it| it.can_write)
        };
        let best = self
            .state
            .best(self.state.plan.with_gateways().filter(can_write));
        let present = best.iter().find(|it| self.is_writer(&it.name));
        let in_sync = best.iter().find(|it| {
            let report = self.reports.get(&it.name);
            report.is_some_and(|it| it.behind_since_ms.is_none())
        });
        present.or(in_sync).or(best.first()).copied()
    }
}
