//! [`RuleList`]: a list of rules, prepared for the questions that the checks ask.

use std::{cmp::Reverse, collections::BTreeSet, ptr};

use super::{
    Holes, ListedRule, Requests, Role, RuleKind, Served,
    scope_index::{ScopeIndex, Search},
};
use crate::path::{PathPattern, Scope};

/// The most warnings for one list.
const WARNINGS_MAX: usize = 32;

/// The routes, the policies or the access rules.
pub struct RuleList<'a, R> {
    /// Of two rules for one path and host, the one that applies is first.
    entries: Vec<Entry<'a, R>>,
    all: ScopeIndex,
    restrictions: ScopeIndex,
    hosts: Vec<&'a str>,
}

/// A rule in a [`RuleList`].
pub struct Entry<'a, R> {
    /// The rule.
    pub rule: &'a R,
    /// Its path without empty segments.
    pub path: PathPattern,
    /// That path in lower case. A rule also applies to other spellings, so the checks compare these.
    folded: PathPattern,
    pub(super) conditions: Vec<String>,
}

impl<'a, R: ListedRule> Entry<'a, R> {
    fn new(rule: &'a R) -> Self {
        let path = rule.scope().path.normalized();
        Self {
            rule,
            folded: path.folded(),
            path,
            conditions: rule.conditions(),
        }
    }

    /// The requests of the rule.
    pub fn scope(&self) -> Scope<'a> {
        self.rule.scope()
    }

    /// Whether both are the same rule.
    pub fn is(&self, other: &Self) -> bool {
        ptr::eq(self.rule, other.rule)
    }

    /// Whether the rule applies only to requests with some header or cookie.
    pub fn has_conditions(&self) -> bool {
        !self.conditions.is_empty()
    }

    /// Whether all of its paths are paths of a pattern.
    pub fn is_within(&self, path: &PathPattern) -> bool {
        path.folded().covers(&self.folded)
    }

    /// Whether it matches all paths of another rule.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self.folded.covers(&other.folded)
    }

    /// Whether its path lies inside that of `outer`, and it names a host at least as closely.
    pub(super) fn is_inside(&self, outer: &Self, host: &str) -> bool {
        outer.covers(self) && self.scope().hosts.rank(host) >= outer.scope().hosts.rank(host)
    }

    /// Of two rules for one path and host, the one with the higher number applies.
    pub(super) fn precedence(&self) -> usize {
        self.conditions.len() + usize::from(!self.scope().methods.is_empty())
    }

    /// Names the rule in the cause of a hole.
    pub fn identity(&self) -> String {
        format!("{:?} {} {:?}", R::KIND, self.path.shape(), self.conditions)
    }
}

impl<'a, R: ListedRule> RuleList<'a, R> {
    /// Prepares a list.
    pub fn new(rules: impl IntoIterator<Item = &'a R>) -> Self {
        let mut entries: Vec<_> = rules.into_iter().map(Entry::new).collect();
        entries.sort_by_key(|entry| Reverse(entry.precedence()));

        let mut all = ScopeIndex::default();
        let mut restrictions = ScopeIndex::default();
        let mut hosts = BTreeSet::new();
        for (index, entry) in entries.iter().enumerate() {
            let scope = entry.scope();
            all.add(&entry.folded, scope.hosts, index);
            if entry.rule.role() == Role::Restricts {
                restrictions.add(&entry.folded, scope.hosts, index);
            }
            hosts.extend(scope.hosts.iter());
        }

        Self {
            entries,
            all,
            restrictions,
            hosts: hosts.into_iter().collect(),
        }
    }

    /// All holes that depend only on this list, and on which requests are served.
    pub fn holes(&self, served: &dyn Served) -> Holes {
        let mut holes = Holes::default();
        for entry in &self.entries {
            self.find_ended_restrictions(entry, &mut holes);
            if R::KIND == RuleKind::Policy {
                self.find_hidden_limits(entry, &mut holes);
            }
        }
        for strict in self.restrictions() {
            self.find_short_path(strict, served, &mut holes);
            self.find_open_writes(strict, served, &mut holes);
        }
        holes
    }

    /// The key of each rule that lets nobody in but may surprise its author, and a warning. A very long
    /// list can have further such rules.
    pub fn advice(&self) -> Vec<(String, String)> {
        let of_entry = |entry: &Entry<'a, R>| {
            let key = entry.rule.key();
            let mut warnings = self.overlap_warnings(entry);
            warnings.extend(self.short_path_warning(entry));
            warnings.into_iter().map(move |text| (key.clone(), text))
        };
        let advice = self.entries.iter().flat_map(of_entry);
        advice.take(WARNINGS_MAX).collect()
    }

    /// All rules.
    pub fn entries(&self) -> &[Entry<'a, R>] {
        &self.entries
    }

    /// The rules that refuse or limit requests.
    pub fn restrictions(&self) -> impl Iterator<Item = &Entry<'a, R>> {
        let entries = self.entries.iter();
        entries.filter(|entry| entry.rule.role() == Role::Restricts)
    }

    /// The host patterns of all rules.
    pub fn hosts(&self) -> &[&'a str] {
        &self.hosts
    }

    /// The hosts of a scope, and those among them that have rules or routes of their own.
    pub fn hosts_within<'s>(&'s self, scope: Scope<'s>, served: &'s dyn Served) -> Vec<&'s str> {
        let mut hosts: BTreeSet<&str> = scope.hosts.or_any().collect();
        if hosts
            .iter()
            .any(|host| host.is_empty() || host.starts_with('*'))
        {
            let named = self.hosts.iter().chain(served.hosts()).copied();
            hosts.extend(named.filter(|host| scope.hosts.rank(host).is_some()));
        }
        hosts.into_iter().collect()
    }

    /// The rules for a host that match every path of a pattern, the most specific one first.
    pub fn covering(&self, path: &PathPattern, host: &str) -> Vec<&Entry<'a, R>> {
        self.select(self.all.covering(&path.folded(), host))
    }

    /// The rules for a host that match some path of a pattern.
    pub fn intersecting(&self, path: &PathPattern, host: &str) -> Vec<&Entry<'a, R>> {
        let found = self
            .all
            .intersecting(&path.folded(), Some(host), Search::Complete);
        self.select(found)
    }

    /// The restrictions that match every path of a rule on a host.
    pub(super) fn restrictions_around(
        &self,
        inner: &Entry<'a, R>,
        host: &str,
    ) -> Vec<&Entry<'a, R>> {
        self.select(self.restrictions.covering(&inner.folded, host))
    }

    /// The restrictions that may share requests with a rule.
    pub(super) fn restrictions_near(
        &self,
        entry: &Entry<'a, R>,
        search: Search,
    ) -> Vec<&Entry<'a, R>> {
        let mut hosts = entry.scope().hosts.iter();
        let only_host = hosts
            .next()
            .filter(|host| !host.starts_with('*') && hosts.next().is_none());
        self.select(
            self.restrictions
                .intersecting(&entry.folded, only_host, search),
        )
    }

    fn select(&self, indexes: Vec<usize>) -> Vec<&Entry<'a, R>> {
        let indexes = indexes.into_iter();
        indexes.map(|index| &self.entries[index]).collect()
    }

    /// The rules that match all of these requests if they have the right headers, the most specific one
    /// first.
    pub fn matching(&self, requests: &Requests<'_>) -> Vec<&Entry<'a, R>> {
        let mut entries = self.covering(requests.path, requests.host);
        entries.retain(|entry| entry.scope().accepts(&requests.method));
        entries
    }

    /// Whether the requests pass without a restriction that is as strict as `strict`. They do not escape
    /// if the rule that decides about them `is_exception`.
    pub fn escapes(
        &self,
        strict: &Entry<'a, R>,
        requests: &Requests<'_>,
        is_exception: impl Fn(&Entry<'a, R>) -> bool,
    ) -> bool {
        let mut matching = self.matching(requests);
        matching.retain(|entry| !entry.has_conditions() || entry.conditions == strict.conditions);
        let Some(deciding) = matching.first() else {
            return strict.rule.is_stricter_than(None);
        };
        if is_exception(deciding) {
            return false;
        }

        let holds = |position: usize| {
            let ends_it =
                |inner: &&Entry<'a, R>| inner.is_inside(matching[position], requests.host);
            position == 0
                || (R::KIND != RuleKind::Policy && !matching[..position].iter().any(ends_it))
        };
        (0..matching.len())
            .filter(|position| holds(*position))
            .all(|position| strict.rule.is_stricter_than(Some(matching[position].rule)))
    }
}
