//! [`ScopeIndex`]: finds the rules of a list that share requests with a given rule.
//!
//! Checks of a list compare rules in pairs. With thousands of rules, they must not try all pairs.

use super::{
    HostMap, PathPattern, PathTree, Scope, Segment,
    overlap::{covers, example},
};

/// The most nodes of the path tree that one search for intersecting paths visits.
const NODES_MAX: usize = 200;

/// The positions of rules, by their paths and hosts.
#[derive(Default)]
pub struct ScopeIndex<'a> {
    paths: PathTree<Group<'a>>,
}

/// The rules for one path.
#[derive(Default)]
struct Group<'a> {
    path: &'a [Segment],
    by_host: HostMap<usize>,
    all: Vec<usize>,
}

impl<'a> FromIterator<(usize, Scope<'a>)> for ScopeIndex<'a> {
    fn from_iter<I: IntoIterator<Item = (usize, Scope<'a>)>>(rules: I) -> Self {
        let mut index = Self::default();
        for (position, scope) in rules {
            let group = index.paths.entry(scope.path);
            group.path = scope.path.segments();
            group.by_host.add(scope.hosts, position);
            group.all.push(position);
        }
        index
    }
}

impl ScopeIndex<'_> {
    /// The rules for `host` that match every path of a pattern. The most specific path is first, and for
    /// one path the closest host.
    pub fn covering(&self, path: &PathPattern, host: &str) -> impl Iterator<Item = usize> {
        self.covering_segments(path.segments(), host)
    }

    pub(super) fn covering_segments(
        &self,
        path: &[Segment],
        host: &str,
    ) -> impl Iterator<Item = usize> {
        // A pattern that matches all of these paths also matches one example.
        let mut groups = Vec::new();
        self.paths.find(&example(path, "x"), |group| {
            groups.extend(covers(group.path, path).then_some(group));
            None::<()>
        });
        let rules = groups
            .into_iter()
            .flat_map(move |group| group.by_host.matching(host));
        rules.copied()
    }

    /// The rules that may share requests with a scope. In a very long list, it finds only some of them.
    pub(super) fn intersecting(&self, scope: Scope<'_>) -> impl Iterator<Item = usize> {
        let groups = self.paths.intersecting(scope.path.segments(), NODES_MAX);
        let first_host = scope.hosts.iter().next();
        let has_one_host = scope.hosts.iter().nth(1).is_none();
        let only_host = first_host.filter(|host| has_one_host && !host.starts_with('*'));

        let rules = groups.into_iter().flat_map(move |group| {
            let for_host = only_host.map(|host| group.by_host.matching(host));
            let all = only_host.is_none().then_some(&group.all);
            for_host
                .into_iter()
                .flatten()
                .chain(all.into_iter().flatten())
        });
        rules.copied()
    }
}
