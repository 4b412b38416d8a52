//! [`find_holes`]: runs all checks.

use catena_app::auth::AccessRules;
use catena_middleware::path::holes::{Holes, ListedRule, RuleList};

use super::{
    Routes, detours::find_detours, misspelt_hosts::find_misspelt_hosts,
    other_hosts::find_other_hosts,
};
use crate::{LiveFeatureSettings, routing::RouteSettings};

/// The holes of a gateway with these tables and access rules.
pub(crate) fn find_holes(tables: &LiveFeatureSettings, access: &AccessRules) -> Holes {
    let routes = Routes::of(&tables.routes);
    let mut holes = of_list(&routes.list, &routes, |strict, route| {
        // A block for all paths only says that its hosts have no site.
        (strict.is_block() && !strict.path.is_catch_all()) || strict.has_target_of(route)
    });

    let policies = RuleList::new(&tables.policies.paths);
    holes.append(of_list(&policies, &routes, |_, _| true));
    holes.append(of_list(&access.list(), &routes, |_, _| true));
    holes
}

/// `is_meant_for` tells whether a restriction is meant to protect the upstream of a route that it matches.
fn of_list<R: ListedRule>(
    list: &RuleList<'_, R>,
    routes: &Routes<'_>,
    is_meant_for: fn(&R, &RouteSettings) -> bool,
) -> Holes {
    let mut holes = list.holes(routes);
    find_other_hosts(list, routes, is_meant_for, &mut holes);
    find_detours(list, routes, &mut holes);
    find_misspelt_hosts(list, routes, &mut holes);
    holes
}
