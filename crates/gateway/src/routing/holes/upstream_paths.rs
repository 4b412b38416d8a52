//! Translates between the path patterns of a route and those of its upstream.

use catena_middleware::path::{PathPattern, Segment};

use crate::routing::RouteSettings;

impl RouteSettings {
    pub(super) fn changes_path(&self) -> bool {
        self.rewrite.is_some() || !self.base_path.is_empty() || self.grpc_method().is_some()
    }

    /// The paths of the upstream that a restriction of some paths of the route is meant for.
    pub(super) fn protected_paths(&self, restricted: &PathPattern) -> Option<PathPattern> {
        let own = self.path.normalized();
        let of_part = self.upstream_pattern(restricted)?.normalized();

        // If `/{language}/{*rest}` becomes `/{*rest}`, a restriction of `/admin/{*rest}` is not meant for
        // the language `admin`.
        if of_part.is_catch_all() && !restricted.covers(&own) {
            return Some(restricted.clone());
        }
        Some(of_part)
    }

    /// The paths that the upstream gets for some paths of the route. A parameter in braces passes through a
    /// rewrite like any other segment, and keeps its name.
    fn upstream_pattern(&self, pattern: &PathPattern) -> Option<PathPattern> {
        let text = match self.grpc_method() {
            Some(method) => format!("/{method}"),
            None => self.upstream_path(pattern.as_str()),
        };
        PathPattern::parse(&text)
    }
}

/// The paths of a route, with those that its upstream gets for them.
pub(super) struct PathMapping {
    own: PathPattern,
    /// Its parameters have the names that they have in `own`.
    reached: PathPattern,
    normalized: PathPattern,
}

impl PathMapping {
    pub(super) fn of(route: &RouteSettings) -> Option<Self> {
        let own = route.path.normalized();
        let reached = route.upstream_pattern(&own)?;
        Some(Self {
            own,
            normalized: reached.normalized(),
            reached,
        })
    }

    /// The paths of the route that lead to these paths of its upstream.
    pub(super) fn paths_to(&self, at_upstream: &PathPattern) -> Option<PathPattern> {
        let shared = at_upstream.intersection(&self.normalized)?;
        if at_upstream.is_catch_all() && !self.normalized.is_catch_all() {
            // It is common to restrict all of an upstream, and to open some of its paths by name.
            return None;
        }

        let values = self.reached.parameters(shared.as_str());
        let mut path = String::new();
        for text in self.own.as_str().split('/').skip(1) {
            let segment = match Segment::parse(text) {
                Some(Segment::Parameter(name) | Segment::Rest(name)) => {
                    let value = values.iter().find(|(known, _)| *known == name);
                    // The rewrite drops this parameter. Its name must differ from those in the values.
                    let dropped = || text.replace('}', "-dropped}");
                    value.map_or_else(dropped, |(_, value)| (*value).to_owned())
                }
                _ => text.to_owned(),
            };
            path = format!("{path}/{segment}");
        }
        Some(PathPattern::parse(&path)?.normalized())
    }
}
