//! Finds the rules that lie inside a restriction, and end it without saying so.

use http::Method;

use super::{Entry, Holes, Inside, ListedRule, Requests, RuleList};

impl<'a, R: ListedRule> RuleList<'a, R> {
    pub(super) fn find_ended_restrictions(&self, inner: &Entry<'a, R>, holes: &mut Holes) {
        for host in inner.scope().hosts.or_any() {
            for strict in self.restrictions_around(inner, host) {
                if !takes_requests(inner, strict, host) {
                    continue;
                }
                let Some(remedy) = remedy(inner, strict) else {
                    continue;
                };

                for method in strict.scope().shared_methods(inner.scope()) {
                    if self.has_rule_for(&method, inner, host) {
                        continue;
                    }
                    let requests = Requests {
                        path: &inner.path,
                        host,
                        method,
                    };
                    let message = format!(
                        "{requests} escapes {} for {}: {remedy}",
                        strict.rule.name(),
                        strict.rule.written_path()
                    );
                    let cause = format!("{} inside {}", inner.identity(), strict.identity());
                    holes.add(inner.rule.key(), cause, &requests, message);
                }
            }
        }
    }

    /// Whether another rule for the same path and host names the method, and so takes it from `inner`.
    fn has_rule_for(&self, method: &Method, inner: &Entry<'a, R>, host: &str) -> bool {
        let takes_method = |other: &&Entry<'a, R>| {
            other.scope().methods.contains(method)
                && other.is_inside(inner, host)
                && other.conditions == inner.conditions
        };
        inner.scope().methods.is_empty()
            && self.covering(&inner.path, host).iter().any(takes_method)
    }
}

/// `strict` is a restriction that matches all paths of `inner` on `host`.
fn takes_requests<R: ListedRule>(inner: &Entry<'_, R>, strict: &Entry<'_, R>, host: &str) -> bool {
    let rank = |entry: &Entry<'_, R>| entry.scope().hosts.rank(host);
    if std::ptr::eq(inner.rule, strict.rule) {
        false
    } else if strict.is_within(&inner.path) {
        (rank(inner), inner.precedence()) >= (rank(strict), strict.precedence())
    } else {
        rank(inner) >= rank(strict)
    }
}

/// What `inner` must say about the restriction around it; `None` if it says enough.
fn remedy<R: ListedRule>(inner: &Entry<'_, R>, strict: &Entry<'_, R>) -> Option<&'static str> {
    match strict.rule.inside(inner.rule) {
        Inside::Intended => None,
        Inside::Lost(remedy) => Some(remedy),
        Inside::NeedsMethod => {
            let hides_method =
                inner.scope().methods.is_empty() && !strict.scope().methods.is_empty();
            hides_method
                .then_some("list the `methods` here, or repeat the restriction for this path")
        }
    }
}
