//! [`PathRules`]: finds the rule that applies to a request.

use http::Method;

use super::{HostMap, HostPatterns, PathPattern, PathTree, Spelling};
use crate::admit::target::normalize;

/// Rules, each for a path pattern and for some or all methods.
///
/// Among the rules for the method of a request, the rule with the most specific path applies. For the same
/// path, a rule that names the method takes precedence over the rule for all methods.
#[derive(Clone, Debug)]
pub struct PathRules<T> {
    /// The rules, grouped by path.
    groups: Vec<Group<T>>,
    /// The path of each group, as it is written and in lower case.
    patterns: Vec<(PathPattern, PathPattern)>,
    /// The position of the group for each path.
    paths: PathTree<Option<usize>>,
    /// The positions of the groups for each path in lower case.
    folded_paths: PathTree<Vec<usize>>,
    has_capitals: bool,
}

/// The rules for one path.
#[derive(Clone, Debug)]
struct Group<T> {
    rules: Vec<Rule<T>>,
    /// The positions in `rules`.
    by_host: HostMap<usize>,
}

impl<T> Group<T> {
    fn new() -> Self {
        Self {
            rules: Vec::new(),
            by_host: HostMap::default(),
        }
    }

    fn push(&mut self, hosts: &HostPatterns, methods: Vec<Method>, value: T) {
        self.by_host.add(hosts, self.rules.len());
        self.rules.push(Rule { methods, value });
    }
}

#[derive(Clone, Debug)]
struct Rule<T> {
    /// The methods that the rule is for; empty for all.
    methods: Vec<Method>,
    value: T,
}

impl<T> Rule<T> {
    /// How closely the rule names a method; `None` if it is for other methods.
    fn rank_for(&self, method: &Method) -> Option<u8> {
        if self.methods.contains(method) {
            Some(2)
        } else if *method == Method::HEAD && self.methods.contains(&Method::GET) {
            // Handlers for GET also answer HEAD.
            Some(1)
        } else {
            self.methods.is_empty().then_some(0)
        }
    }
}

impl<T> Default for PathRules<T> {
    fn default() -> Self {
        Self {
            groups: Vec::new(),
            patterns: Vec::new(),
            paths: PathTree::default(),
            folded_paths: PathTree::default(),
            has_capitals: false,
        }
    }
}

impl<T> PathRules<T> {
    /// Adds a rule for these methods, or for all if the list is empty. Returns `false` if the path is
    /// invalid, or already has a rule for one of the methods.
    #[must_use]
    pub fn insert(&mut self, path: &str, methods: Vec<Method>, value: T) -> bool {
        let Some(pattern) = PathPattern::parse(&normalize(path)) else {
            return false;
        };
        let group = self.group(&pattern);
        let has_conflict = group.rules.iter().any(|rule| match methods.is_empty() {
            true => rule.methods.is_empty(),
            false => methods.iter().any(|method| rule.methods.contains(method)),
        });
        if !has_conflict {
            group.push(&HostPatterns::default(), methods, value);
        }
        !has_conflict
    }

    /// Adds a rule beside the others for its path and methods. [`find_ranked`](Self::find_ranked)
    /// chooses among them.
    #[doc(hidden)]
    pub fn push(
        &mut self,
        path: &PathPattern,
        hosts: &HostPatterns,
        methods: Vec<Method>,
        value: T,
    ) {
        self.group(path).push(hosts, methods, value);
    }

    /// Replaces all rules for a path with one rule for all methods. Returns `false` if the path is
    /// invalid.
    #[must_use]
    pub fn set(&mut self, path: &str, value: T) -> bool {
        let Some(pattern) = PathPattern::parse(&normalize(path)) else {
            return false;
        };
        let group = self.group(&pattern);
        *group = Group::new();
        group.push(&HostPatterns::default(), Vec::new(), value);
        true
    }

    /// The rules for a path. Adds an empty group if there are none.
    fn group(&mut self, pattern: &PathPattern) -> &mut Group<T> {
        let position = *self.paths.entry(pattern).get_or_insert(self.groups.len());
        if position == self.groups.len() {
            let folded = pattern.folded();
            self.has_capitals |= folded != *pattern;
            self.folded_paths.entry(&folded).push(position);
            self.groups.push(Group::new());
            self.patterns.push((pattern.clone(), folded));
        }
        &mut self.groups[position]
    }

    /// Finds the rule for a request.
    pub fn find(&self, method: &Method, path: &str) -> Option<&T> {
        self.find_exact(method, "", path, |_| Some(0))
    }

    fn find_exact(
        &self,
        method: &Method,
        host: &str,
        path: &str,
        rank: impl Fn(&T) -> Option<usize>,
    ) -> Option<&T> {
        if self.is_empty() {
            return None;
        }
        let in_group = |group: &Option<usize>| self.find_in_group((*group)?, method, host, &rank);
        self.paths.find(&normalize(path), in_group)
    }

    /// Finds the rules for a spelling of a request. There are several only if the spelling ignores
    /// letter case, and the paths of the rules differ in nothing else.
    #[doc(hidden)]
    pub fn find_all<'a>(&'a self, spelling: &'a Spelling<'_>) -> impl Iterator<Item = &'a T> {
        self.find_ranked(spelling, "", |_| Some(0))
    }

    /// Like [`find_all`](Self::find_all), among the rules for `host` that have a rank. For the same path, the
    /// highest rank takes precedence, and then the method.
    #[doc(hidden)]
    pub fn find_ranked<'a>(
        &'a self,
        spelling: &Spelling<'_>,
        host: &str,
        rank: impl Fn(&T) -> Option<usize> + Copy,
    ) -> impl Iterator<Item = &'a T> {
        let (method, path) = (&spelling.method, &*spelling.path);
        let in_group = move |group: &usize| self.find_in_group(*group, method, host, rank);
        let has_rule = |groups: &'a Vec<usize>| groups.iter().find_map(in_group).map(|_| groups);
        let (exact, groups) = match spelling.ignores_case {
            true => (None, self.folded_paths.find(&normalize(path), has_rule)),
            false => (self.find_exact(method, host, path, rank), None),
        };
        let folded = groups.into_iter().flatten().filter_map(in_group);
        exact.into_iter().chain(folded)
    }

    /// Like [`find_ranked`](Self::find_ranked), but finds all matching rules that have no exception for
    /// the request. An exception is a matching rule with a narrower path, and at least the same
    /// `host_rank`.
    #[doc(hidden)]
    pub fn find_overlapping(
        &self,
        spelling: &Spelling<'_>,
        host: &str,
        rank: impl Fn(&T) -> Option<usize> + Copy,
        host_rank: impl Fn(&T) -> Option<usize>,
    ) -> Vec<&T> {
        let mut matching = Vec::new();
        let mut add = |groups: &[usize]| {
            for &group in groups {
                let (written, folded) = &self.patterns[group];
                let path = if spelling.ignores_case {
                    folded
                } else {
                    written
                };
                let rule = self.find_in_group(group, &spelling.method, host, rank);
                matching.extend(rule.map(|rule| (path, rule)));
            }
            None::<()>
        };
        let path = normalize(&spelling.path);
        match spelling.ignores_case {
            true => self.folded_paths.find(&path, |groups| add(groups)),
            false => self.paths.find(&path, |group| add(group.as_slice())),
        };

        let has_exception = |path: &PathPattern, rule: &T| {
            matching.iter().any(|(inner, other)| {
                !inner.covers(path) && path.covers(inner) && host_rank(other) >= host_rank(rule)
            })
        };
        let holding = matching
            .iter()
            .filter(|(path, rule)| !has_exception(path, rule));
        holding.map(|(_, rule)| *rule).collect()
    }

    fn find_in_group(
        &self,
        group: usize,
        method: &Method,
        host: &str,
        rank: impl Fn(&T) -> Option<usize>,
    ) -> Option<&T> {
        let Group { rules, by_host } = &self.groups[group];
        let ranked = by_host.matching(host).filter_map(|&position| {
            // Of equal rules, the last applies.
            let rule = &rules[position];
            let order = (rank(&rule.value)?, rule.rank_for(method)?, position);
            Some((order, &rule.value))
        });
        let (_order, value) = ranked.max_by_key(|(order, _)| *order)?;
        Some(value)
    }

    /// Whether there are no rules.
    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Whether the path of a rule is not in lower case. A request in lower case can then be another
    /// spelling of that path.
    #[doc(hidden)]
    pub fn has_capitals(&self) -> bool {
        self.has_capitals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates rules. The value of each rule is its position in the list.
    fn rules(rules: &[(&str, &[Method])]) -> Option<PathRules<usize>> {
        let mut found = PathRules::default();
        for (index, (path, methods)) in rules.iter().enumerate() {
            found.insert(path, methods.to_vec(), index).then_some(())?;
        }
        Some(found)
    }

    #[test]
    fn the_most_specific_rule_for_the_method_applies() {
        let rules = rules(&[
            ("/{*rest}", &[]),
            ("/users/{id}", &[]),
            ("/users/{name}", &[Method::DELETE, Method::PUT]),
            ("/users/me", &[Method::GET]),
            ("/users/{*rest}", &[Method::POST]),
        ]);

        let rules = rules.unwrap();
        for (method, path, expected) in [
            (Method::GET, "/", 0),
            (Method::GET, "/other", 0),
            (Method::GET, "/users/7/x", 0),
            (Method::GET, "/users/7", 1),
            (Method::POST, "/users/me", 1),
            (Method::PUT, "/users/7", 2),
            (Method::DELETE, "/users/me", 2),
            (Method::GET, "/users/me", 3),
            (Method::HEAD, "/users/me", 3),
            (Method::POST, "/users", 4),
        ] {
            assert_eq!(
                rules.find(&method, path),
                Some(&expected),
                "{method} {path}"
            );
        }
    }

    #[test]
    fn another_spelling_of_a_path_has_the_same_rule() {
        let rules = rules(&[("/users/me/", &[]), ("/files/{*rest}", &[]), ("/", &[])]).unwrap();
        for (path, expected) in [
            ("/users/me", Some(0)),
            ("/users/me/", Some(0)),
            ("//users//me", Some(0)),
            ("/%75sers/%6de", Some(0)),
            ("/users%2Fme", None),
            // The path is decoded only once.
            ("/%2575sers/me", None),
            ("/files", Some(1)),
            ("/files/", Some(1)),
            ("/filesystem", None),
            ("/", Some(2)),
            ("//", Some(2)),
            ("*", None),
        ] {
            let found = rules.find(&Method::GET, path).copied();
            assert_eq!(found, expected, "{path}");
        }
    }

    #[test]
    fn contradictory_rules_are_refused() {
        let (get, both) = ([Method::GET], [Method::PUT, Method::GET]);
        for refused in [
            &[("/a", &[][..]), ("/a/", &[])][..],
            &[("/{a}", &[]), ("/{b}", &[])],
            &[("/a", &get), ("/a", &both)],
            &[("/{a", &[])],
            &[("a", &[])],
        ] {
            assert!(rules(refused).is_none(), "{refused:?}");
        }
    }
}
