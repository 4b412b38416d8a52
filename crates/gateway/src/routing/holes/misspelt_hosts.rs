//! Finds the blocks for a host that has no site.
//!
//! Such a block protects nothing, so its host is misspelt, and the paths are open on the real host.

use catena_middleware::path::holes::{Holes, ListedRule, Requests};

use super::routes::{RouteEntry, Routes};

pub(super) fn find_misspelt_hosts(routes: &Routes<'_>, holes: &mut Holes) {
    // A block for all paths says that its hosts have no site.
    let blocks = routes.list.restrictions();
    for block in blocks.filter(|route| route.rule.is_block() && !route.path.is_catch_all()) {
        for host in block.scope().hosts.iter() {
            if !routes.has_site(host) {
                add_escape(routes, block, host, holes);
            }
        }
    }
}

/// Adds the first request for the paths of a block that another host serves.
fn add_escape(routes: &Routes<'_>, block: &RouteEntry<'_>, misspelt: &str, holes: &mut Holes) {
    for route in routes.list.entries() {
        let Some(path) = block.path.intersection(&route.path) else {
            continue;
        };
        for host in route.scope().hosts.iter() {
            for method in block.scope().shared_methods(route.scope()) {
                let requests = Requests {
                    path: &path,
                    host,
                    method,
                };
                if !routes.serving(&requests).is_empty()
                    && routes.list.escapes(block, &requests, |_| false)
                {
                    let message = format!(
                        "no route serves the host {misspelt}, so {requests} escapes {}: check the \
                         spelling of the host; to refuse all requests for it, write the path /{{*rest}}",
                        block.rule.name()
                    );
                    let cause = format!("{misspelt} in {}", block.identity());
                    return holes.add(block.rule.key(), cause, &requests, message);
                }
            }
        }
    }
}
