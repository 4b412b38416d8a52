//! Finds the rules that overlap a restriction in part, as `/api/{*rest}` and `/{app}/login` do.
//!
//! A restriction of a route or an access rule holds for the shared requests, which is worth a warning. A
//! rate limit does not, because only one policy applies.

use std::collections::BTreeSet;

use super::{Entry, Holes, ListedRule, Requests, RuleKind, RuleList, scope_index::Search};
use crate::path::PathPattern;

/// The most hosts of one overlap that are tried for a warning.
const HOSTS_MAX: usize = 8;

/// The requests that a rule shares with a stricter one.
struct Overlap<'l, 'a, R> {
    strict: &'l Entry<'a, R>,
    path: PathPattern,
    hosts: BTreeSet<&'a str>,
}

impl<'a, R: ListedRule> Overlap<'_, 'a, R> {
    /// Whether a rule is for exactly the shared requests, or for a part of them.
    fn is_decided_by(&self, other: &Entry<'a, R>, host: &str) -> bool {
        other.is_within(&self.path) && other.is_inside(self.strict, host)
    }

    fn place(&self, host: &str) -> String {
        if host.is_empty() {
            self.path.as_str().to_owned()
        } else {
            format!("{} on {host}", self.path.as_str())
        }
    }
}

impl<'a, R: ListedRule> RuleList<'a, R> {
    fn overlaps(&self, entry: &Entry<'a, R>, search: Search) -> Vec<Overlap<'_, 'a, R>> {
        let mut overlaps = Vec::new();
        for strict in self.restrictions_near(entry, search) {
            if entry.covers(strict) || !strict.rule.is_stricter_than(Some(entry.rule)) {
                continue;
            }
            let Some(path) = strict.path.intersection(&entry.path) else {
                continue;
            };

            let both = [strict.scope().hosts, entry.scope().hosts];
            let hosts = both.into_iter().flat_map(|hosts| hosts.or_any());
            let hosts = hosts.filter(|host| both.iter().all(|hosts| hosts.rank(host).is_some()));
            overlaps.push(Overlap {
                strict,
                path,
                hosts: hosts.collect(),
            });
        }
        overlaps
    }

    /// Finds the limits that a policy takes requests from, without lying inside them.
    pub(super) fn find_hidden_limits(&self, entry: &Entry<'a, R>, holes: &mut Holes) {
        for overlap in self.overlaps(entry, Search::Complete) {
            let strict = overlap.strict;
            for &host in &overlap.hosts {
                for method in strict.scope().shared_methods(entry.scope()) {
                    let requests = Requests {
                        path: &overlap.path,
                        host,
                        method,
                    };
                    let applies = self
                        .matching(&requests)
                        .first()
                        .is_some_and(|first| first.is(entry));
                    if applies && !overlap.is_decided_by(entry, host) {
                        let message = format!(
                            "{requests} escapes {} for {}: add an entry for exactly {}",
                            strict.rule.name(),
                            strict.rule.written_path(),
                            overlap.place(host)
                        );
                        let cause = format!("{} hides {}", entry.identity(), strict.identity());
                        holes.add(entry.rule.key(), cause, &requests, message);
                    }
                }
            }
        }
    }

    /// A warning for each restriction that holds for a part of a rule's requests.
    pub(super) fn overlap_warnings(&self, entry: &Entry<'a, R>) -> Vec<String> {
        if R::KIND == RuleKind::Policy {
            return Vec::new();
        }

        let warning = |overlap: Overlap<'_, 'a, R>| {
            let strict = overlap.strict;
            let method = strict
                .scope()
                .shared_methods(entry.scope())
                .into_iter()
                .next()?;
            let on_host = |host| Requests {
                path: &overlap.path,
                host,
                method: method.clone(),
            };
            let is_undecided = |requests: &Requests<'_>| {
                let matching = self.matching(requests);
                !matching
                    .iter()
                    .any(|other| overlap.is_decided_by(other, requests.host))
            };

            let hosts = overlap.hosts.iter().copied().take(HOSTS_MAX);
            let requests = hosts.map(on_host).find(is_undecided)?;
            Some(format!(
                "{} for {} also applies to requests such as {requests}: to decide otherwise, add an \
                 entry for exactly {}",
                strict.rule.name(),
                strict.rule.written_path(),
                overlap.place(requests.host)
            ))
        };
        let overlaps = self.overlaps(entry, Search::Quick).into_iter();
        overlaps.filter_map(warning).collect()
    }
}
