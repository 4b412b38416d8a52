//! [`ScopeIndex`]: finds the rules of a list that share requests with a given rule.
//!
//! Checks of a list compare rules in pairs. With thousands of rules, they must not try all pairs.

use crate::path::{HostMap, HostPatterns, PathPattern, PathTree};

/// The most nodes of the path tree that a quick search visits.
const NODES_MAX: usize = 200;

/// The most rules that a quick search finds.
const RULES_MAX: usize = 64;

/// Whether a search must find every rule.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Search {
    Complete,
    /// Its work is limited, so in a very long list it finds only some rules.
    Quick,
}

/// The positions of rules, by their paths and hosts.
#[derive(Default)]
pub(super) struct ScopeIndex {
    paths: PathTree<Group>,
}

/// The rules for one path.
#[derive(Default)]
struct Group {
    path: Option<PathPattern>,
    by_host: HostMap<usize>,
    all: Vec<usize>,
}

impl ScopeIndex {
    pub(super) fn add(&mut self, path: &PathPattern, hosts: &HostPatterns, position: usize) {
        let group = self.paths.entry(path);
        group.path.get_or_insert_with(|| path.clone());
        group.by_host.add(hosts, position);
        group.all.push(position);
    }

    /// The rules for `host` that match every path of a pattern. The most specific path is first, and for
    /// one path the closest host.
    pub(super) fn covering(&self, path: &PathPattern, host: &str) -> Vec<usize> {
        // A pattern that matches all of these paths also matches one example.
        let mut found = Vec::new();
        self.paths.find(&path.example("x"), |group| {
            if group.path.as_ref().is_some_and(|wide| wide.covers(path)) {
                found.extend(group.by_host.matching(host));
            }
            None::<()>
        });
        found
    }

    /// The rules that have a path in common with a pattern. With a `host`, only the rules for that host.
    pub(super) fn intersecting(
        &self,
        path: &PathPattern,
        host: Option<&str>,
        search: Search,
    ) -> Vec<usize> {
        let (nodes_max, rules_max) = match search {
            Search::Complete => (usize::MAX, usize::MAX),
            Search::Quick => (NODES_MAX, RULES_MAX),
        };

        let mut found = Vec::new();
        for group in self.paths.intersecting(path.segments(), nodes_max) {
            let room = rules_max - found.len();
            match host {
                Some(host) => found.extend(group.by_host.matching(host).take(room)),
                None => found.extend(group.all.iter().take(room)),
            }
        }
        found
    }
}
