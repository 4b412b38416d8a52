//! [`Served`]: which requests reach an upstream or a file.

use super::{ListedRule, Requests, Role, RuleList};
use crate::path::PathPattern;

/// The routes of a gateway. A request escapes a rule only if something answers it.
pub trait Served {
    /// The host patterns of all routes.
    fn hosts(&self) -> &[&str];

    /// Whether a route serves all of these requests.
    fn serves(&self, requests: &Requests<'_>) -> bool;

    /// Whether the requests `below` the path of a rule reach the same upstream or folder as its `own`
    /// requests. If no route serves its own requests, any route counts.
    fn serves_below(&self, own: &Requests<'_>, below: &Requests<'_>) -> bool;

    /// The paths of the routes that lie inside a folder.
    fn paths_inside(&self, folder: &PathPattern, host: &str) -> Vec<PathPattern>;

    /// Whether the path is that of one endpoint of the gateway itself, such as its login.
    fn is_own_endpoint(&self, path: &PathPattern) -> bool;
}

/// For a process without routes. Only the holes are found that any route would have.
#[derive(Clone, Copy, Debug)]
pub struct UnknownRoutes;

impl Served for UnknownRoutes {
    fn hosts(&self) -> &[&str] {
        &[]
    }

    fn serves(&self, _requests: &Requests<'_>) -> bool {
        false
    }

    fn serves_below(&self, _own: &Requests<'_>, _below: &Requests<'_>) -> bool {
        false
    }

    fn paths_inside(&self, _folder: &PathPattern, _host: &str) -> Vec<PathPattern> {
        Vec::new()
    }

    fn is_own_endpoint(&self, _path: &PathPattern) -> bool {
        false
    }
}

/// For a command that has the access rules, but not the routes. Nobody opens paths that lead nowhere, so a
/// request counts as served if a rule opens it.
pub struct OpenedBy<'l, 'a, R>(pub &'l RuleList<'a, R>);

impl<R: ListedRule> Served for OpenedBy<'_, '_, R> {
    fn hosts(&self) -> &[&str] {
        &[]
    }

    fn serves(&self, requests: &Requests<'_>) -> bool {
        let matching = self.0.matching(requests);
        let deciding = matching.first();
        deciding.is_some_and(|entry| entry.rule.role() == Role::Opens)
    }

    fn serves_below(&self, _own: &Requests<'_>, below: &Requests<'_>) -> bool {
        self.serves(below)
    }

    fn paths_inside(&self, _folder: &PathPattern, _host: &str) -> Vec<PathPattern> {
        Vec::new()
    }

    fn is_own_endpoint(&self, _path: &PathPattern) -> bool {
        false
    }
}
