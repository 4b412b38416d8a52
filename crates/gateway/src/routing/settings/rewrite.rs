//! [`Rewrite`]: the path that the service gets.

use catena_middleware::path::PathPattern;
use http::uri::PathAndQuery;

use crate::parsed::FromText;

/// The path that the service gets: `/v2/items/{id}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::routing) struct Rewrite {
    /// The setting as it is written.
    text: String,
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    /// The value of a parameter with this name.
    Parameter(String),
}

impl Rewrite {
    /// Treats `:id`, `*rest`, `*` and `**` as parameters, if the path of the route has them.
    pub(super) fn with_aliases_of(mut self, path: &PathPattern) -> Self {
        if let Some(parts) = parts(&with_braces(&self.text, path)) {
            self.parts = parts;
        }
        self
    }

    /// What to write instead, if a part looks like a parameter but is sent as it is.
    pub(super) fn warning(&self) -> Option<&'static str> {
        let is_foreign = |text: &str| {
            let mut after_dollars = text.split('$').skip(1);
            text.contains("/:")
                || text.contains(['*', '<', '\\'])
                || after_dollars.any(|after| after.starts_with(|c: char| c.is_ascii_digit()))
        };
        let mut parts = self.parts.iter();
        let has_foreign_syntax =
            parts.any(|part| matches!(part, Part::Text(text) if is_foreign(text)));
        has_foreign_syntax.then_some(
            "a part looks like a parameter, but is sent as it is: write {id} for a parameter of `path`; \
             percent-encode a character that is meant literally",
        )
    }

    /// Whether the path of the route has all parameters that the rewrite uses.
    pub(super) fn is_valid_for(&self, path: &PathPattern) -> bool {
        self.parts.iter().all(|part| match part {
            Part::Text(_) => true,
            Part::Parameter(name) => path.names().any(|known| known == name),
        })
    }

    /// The path for these parameters.
    pub(in crate::routing) fn apply(&self, parameters: &[(&str, &str)]) -> String {
        let value = |name: &str| {
            let found = parameters.iter().find(|(known, _)| *known == name);
            found.map_or("", |(_, value)| value)
        };
        let parts = self.parts.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Parameter(name) => value(name),
        });
        parts.collect()
    }

    /// Converts a path of the service back to the path that clients use, and keeps its query. `None`
    /// unless the rewrite and the path of the route differ only before their first parameter.
    pub(in crate::routing) fn undo(&self, route: &PathPattern, rewritten: &str) -> Option<String> {
        let original = parts(&with_braces(route.as_str(), route))?;
        let (Part::Text(before), original) = original.split_first()? else {
            return None;
        };
        let (Part::Text(prefix), others) = self.parts.split_first()? else {
            return None;
        };
        let only_start_differs = !others.is_empty() && original == others && !before.contains('*');
        let rest = rewritten
            .strip_prefix(prefix)
            .filter(|_| only_start_differs)?;
        Some(format!("{before}{rest}"))
    }
}

/// Replaces the aliases of the parameters of `route` with their names in braces.
fn with_braces(path: &str, route: &PathPattern) -> String {
    let last = path.matches('/').count();
    let segments = path.split('/').enumerate().map(|(index, segment)| {
        let name = match segment {
            "*" | "**" => (index == last).then_some(""),
            _ => segment
                .strip_prefix([':', '*'])
                .filter(|name| !name.is_empty()),
        };
        match name.filter(|name| route.names().any(|known| known == *name)) {
            Some(name) => format!("{{{name}}}"),
            None => segment.to_owned(),
        }
    });
    segments.collect::<Vec<_>>().join("/")
}

/// The parts of a path. The first one is a text.
fn parts(path: &str) -> Option<Vec<Part>> {
    let mut parts = Vec::new();
    let mut rest = path;
    while let Some((before, from_name)) = rest.split_once('{') {
        let (name, after) = from_name.split_once('}')?;
        let name = name.strip_prefix('*').unwrap_or(name);
        parts.push(Part::Text(before.to_owned()));
        parts.push(Part::Parameter(name.to_owned()));
        rest = after;
    }
    parts.push(Part::Text(rest.to_owned()));
    Some(parts)
}

impl FromText for Rewrite {
    const EXPECTED: &'static str = "a path such as /v2/items/{id}";

    fn from_text(text: &str) -> Option<Self> {
        let rewrite = Self {
            text: text.to_owned(),
            parts: parts(text)?,
        };
        let sample = rewrite.apply(&[]);
        let is_path =
            sample.starts_with('/') && sample.is_ascii() && !sample.contains(['?', '#', '}']);
        let is_valid = is_path && PathAndQuery::try_from(sample.as_str()).is_ok();
        is_valid.then_some(rewrite)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_inserted() {
        let rewrite = Rewrite::from_text("/v2/{id}/{*rest}").unwrap();
        let path = PathPattern::parse("/items/{id}/{*rest}").unwrap();
        assert!(rewrite.is_valid_for(&path));
        let rewritten = rewrite.apply(&path.parameters("/items/a%20b/x/y"));
        assert_eq!(rewritten, "/v2/a%20b/x/y");
        let other = PathPattern::parse("/items/{id}").unwrap();
        assert!(!rewrite.is_valid_for(&other));
    }

    #[test]
    fn a_prefix_can_be_undone() {
        for (route, rewrite, path, expected) in [
            ("/shop/{*rest}", "/{*rest}", "/a/?b=c", Some("/shop/a/?b=c")),
            ("/{*rest}", "/v2/{rest}", "/v2/a/", Some("/a/")),
            ("/{*rest}", "/v2/{rest}", "/login", None),
            (
                "/people/{id}",
                "/users/{id}",
                "/users/7/",
                Some("/people/7/"),
            ),
            ("/{id}/{*rest}", "/{*rest}/{id}", "/a/7", None),
            ("/old", "/", "/login", None),
            ("/shop/*rest", "/v2/{rest}", "/v2/a", Some("/shop/a")),
            ("/*/:id", "/v2/{id}", "/v2/7", None),
        ] {
            let rewrite = Rewrite::from_text(rewrite).unwrap();
            let undone = rewrite.undo(&PathPattern::parse(route).unwrap(), path);
            assert_eq!(undone.as_deref(), expected, "{route}: {path}");
        }
    }

    #[test]
    fn invalid_paths_are_refused() {
        for text in ["", "a", "/{a", "/a}", "/a?b", "/a b", "{a}", "/ü"] {
            assert_eq!(Rewrite::from_text(text), None, "{text}");
        }
    }

    #[test]
    fn aliases_are_parameters_if_the_route_has_them() {
        for (route, rewrite, expected, has_warning) in [
            ("/a/:id/*rest", "/b/:id/*rest", "/b/7/x/y", false),
            ("/a/{id}/{*rest}", "/:rest/:id", "/x/y/7", false),
            ("/a/:id/**", "/{id}:cancel/*", "/7:cancel/x/y", false),
            ("/a/:id/*", "/:other", "/:other", true),
            ("/a/:id/*", "/*/b", "/*/b", true),
            ("/a/:id/*", "/b/$1", "/b/$1", true),
        ] {
            let route = PathPattern::parse(route).unwrap();
            let rewrite = Rewrite::from_text(rewrite).unwrap().with_aliases_of(&route);
            assert_eq!(rewrite.apply(&route.parameters("/a/7/x/y")), expected);
            assert_eq!(rewrite.warning().is_some(), has_warning, "{expected}");
        }
    }
}
