//! Finds the restrictions that leave out a write: those for reads, and those for all other writes.

use http::Method;

use super::{Entry, Holes, ListedRule, Requests, Role, RuleKind, RuleList, Served};
use crate::path::Segment;

const WRITES: [Method; 4] = [Method::POST, Method::PUT, Method::PATCH, Method::DELETE];

impl<'a, R: ListedRule> RuleList<'a, R> {
    pub(super) fn find_open_writes(
        &self,
        strict: &Entry<'a, R>,
        served: &dyn Served,
        holes: &mut Holes,
    ) {
        let scope = strict.scope();
        let is_folder = matches!(strict.path.segments().last(), Some(Segment::Rest(_)));
        let is_limit_of_endpoint = R::KIND == RuleKind::Policy && !is_folder;
        let is_for_reads = scope.methods.contains(&Method::GET) && !is_limit_of_endpoint;
        let named_writes = WRITES.iter().filter(|method| scope.accepts(method));
        if !is_for_reads && named_writes.count() != WRITES.len() - 1 {
            return;
        }

        for host in self.hosts_within(scope, served) {
            for method in WRITES.into_iter().filter(|method| !scope.accepts(method)) {
                let requests = Requests {
                    path: &strict.path,
                    host,
                    method,
                };
                let is_exception = |other: &Entry<'a, R>| other.is_within(&strict.path);
                if self.is_open(&requests, served) && self.escapes(strict, &requests, is_exception)
                {
                    let message = format!(
                        "{} is not for all methods, so {requests} escapes it: add that method, or leave out \
                         `methods`; if that is intended, {}",
                        strict.rule.name(),
                        strict.rule.exception_for(&strict.path)
                    );
                    let cause = format!("writes to {}", strict.identity());
                    holes.add(strict.rule.key(), cause, &requests, message);
                }
            }
        }
    }

    /// Reads and writes differ in their cost, so a rate limit for reads alone is no mistake.
    fn is_open(&self, requests: &Requests<'_>, served: &dyn Served) -> bool {
        let deciding = self
            .matching(requests)
            .first()
            .map(|entry| entry.rule.role());
        deciding == Some(Role::Opens) || (R::KIND != RuleKind::Policy && served.serves(requests))
    }
}
