//! Finds the restrictions for a host that has no site.
//!
//! Such a rule protects nothing, so its host is misspelt, and the paths are open on the real host. A route
//! that refuses all paths of a host says in writing that the host has no site yet.

use catena_middleware::path::holes::{Entry, Holes, ListedRule, Requests, RuleList};

use super::routes::Routes;

pub(super) fn find_misspelt_hosts<R: ListedRule>(
    list: &RuleList<'_, R>,
    routes: &Routes<'_>,
    holes: &mut Holes,
) {
    for strict in list.restrictions() {
        for host in strict.scope().hosts.iter() {
            if !routes.knows_host(host, &strict.path) {
                add_escape(list, routes, strict, host, holes);
            }
        }
    }
}

/// Adds the first request for the restricted paths that another host serves.
fn add_escape<'a, R: ListedRule>(
    list: &RuleList<'a, R>,
    routes: &Routes<'_>,
    strict: &Entry<'a, R>,
    misspelt: &str,
    holes: &mut Holes,
) {
    for route in routes.list.entries() {
        let Some(path) = strict.path.intersection(&route.path) else {
            continue;
        };
        for host in route.scope().hosts.iter() {
            for method in strict.scope().shared_methods(route.scope()) {
                let requests = Requests {
                    path: &path,
                    host,
                    method,
                };
                if !routes.serving(&requests).is_empty()
                    && list.escapes(strict, &requests, |_| false)
                {
                    let message = format!(
                        "no route serves the host {misspelt}, so {requests} escapes {}: check the \
                         spelling of the host; if it has no site yet, give it a route for /{{*rest}} \
                         with `status: 404`",
                        strict.rule.name()
                    );
                    let cause = format!("{misspelt} in {}", strict.identity());
                    return holes.add(strict.rule.key(), cause, &requests, message);
                }
            }
        }
    }
}
