//! Names of services and routes that match nothing.
//!
//! Such a name is no error, because a document can be published before its service starts. It is
//! refused only if it takes the place of a name that works.

use std::collections::BTreeMap;

use catena_config::center::review::{DraftDocument, Effect};
use catena_middleware::path::{HostPatterns, PathPattern, Segment};
use catena_registry::ServiceName;
use serde_json::Value;

use super::{KnownNames, Lookup};

/// The most names of each kind that are checked in a document. Each is compared with all known ones.
const NAMES_MAX: usize = 500;

const ADVICE: &str = "correct the name, or publish the removal separately first";

/// Where a table names services and routes.
///
/// A place is a path below the table. `*` stands for each entry of a list or map, and a final `KEY`
/// for the keys of a map: `routes.*.service`, `policies.KEY`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Names {
    /// The places of services.
    pub services: &'static [&'static str],
    /// The places of routes and paths.
    pub routes: &'static [&'static str],
    /// Whether the loss of an entry stops a service, or opens it to callers.
    pub is_critical: bool,
}

/// The texts at some places of a table, by their paths.
fn find<'a>(tree: &'a Value, table: &str, places: &[&str]) -> BTreeMap<String, &'a str> {
    let mut found = BTreeMap::new();
    for place in places {
        let steps = Vec::from_iter(place.split('.'));
        visit(&tree[table], table.to_owned(), &steps, &mut found);
    }
    // Only the service knows the values of placeholders and sealed values.
    found.retain(|_, text| !text.contains("${") && !text.starts_with("enc:"));
    found.into_iter().take(NAMES_MAX).collect()
}

fn visit<'a>(
    value: &'a Value,
    path: String,
    steps: &[&str],
    found: &mut BTreeMap<String, &'a str>,
) {
    let below = |key: &dyn std::fmt::Display| format!("{path}.{key}");
    match (steps, value) {
        ([], Value::String(text)) => drop(found.insert(path, text.trim())),
        (["KEY"], Value::Object(map)) => found.extend(map.keys().map(|key| (below(key), &**key))),
        // A single value in place of a list.
        (["*", rest @ ..], Value::String(_)) => visit(value, path, rest, found),
        (["*"], Value::Object(_)) => {}
        (["*", key, ..], Value::Object(map)) if map.contains_key(*key) => {
            visit(value, path, &steps[1..], found)
        }
        (["*", rest @ ..], Value::Object(map)) => {
            for (key, value) in map {
                visit(value, below(key), rest, found);
            }
        }
        (["*", rest @ ..], Value::Array(list)) => {
            for (index, value) in list.iter().enumerate() {
                visit(value, below(&index), rest, found);
            }
        }
        ([key, rest @ ..], _) => visit(&value[key], below(key), rest, found),
        ([], _) => {}
    }
}

fn services<'a>(tree: &'a Value, table: &str, places: &[&str]) -> BTreeMap<String, &'a str> {
    let mut found = find(tree, table, places);
    found.retain(|_, name| ServiceName::lenient(name).is_ok());
    found
}

/// The known name that was probably meant. `order` is near `catena-order`.
pub(super) fn nearest<T: AsRef<str>>(name: &str, known: impl IntoIterator<Item = T>) -> Option<T> {
    catena_text::nearest(name, "catena-", known)
}

/// Refuses a change that removes a known service from a place, and adds an unknown name. Unless the
/// table is critical, the two names must be similar.
pub(super) async fn refusal(
    lookup: &Lookup<'_>,
    effect: &Effect,
    names: Names,
) -> Option<(String, String)> {
    let table = &*effect.application;
    for place in names.services {
        let before = services(&effect.before, table, &[place]);
        let after = services(&effect.after, table, &[place]);
        let count = |all: &BTreeMap<_, &str>, name| all.values().filter(|it| **it == name).count();
        let removed = before.values().copied();
        let mut removed =
            Vec::from_iter(removed.filter(|it| count(&after, *it) < count(&before, *it)));
        let mut added = Vec::from_iter(after.iter().filter(|it| count(&before, *it.1) == 0));
        if removed.is_empty() || added.is_empty() {
            continue;
        }

        let (known, has_registry) = lookup.known(table).await;
        if !has_registry && !names.is_critical {
            return None;
        }
        removed.retain(|name| known.services.contains(*name) || !has_registry);
        added.retain(|(_, name)| !known.services.contains(**name));

        let any = removed.first().copied().filter(|_| names.is_critical);
        for (path, name) in added {
            if let Some(lost) = nearest(name, removed.iter().copied()).or(any) {
                let problem = format!("no service is named {name}, and {lost} would be removed");
                return Some((path.clone(), format!("{problem}: {ADVICE}")));
            }
        }
    }
    replaced_path(lookup, effect, names).await
}

/// Refuses a change that replaces the path of a known route by a similar one that matches none.
async fn replaced_path(
    lookup: &Lookup<'_>,
    effect: &Effect,
    names: Names,
) -> Option<(String, String)> {
    let table = &*effect.application;
    let [before, after] =
        [&effect.before, &effect.after].map(|tree| find(tree, table, names.routes));

    let has = |all: &BTreeMap<_, &str>, route: &str| all.values().any(|it| *it == route);
    let removed = Vec::from_iter(before.values().filter(|it| !has(&after, it)));
    let added = after.iter().filter(|(_, it)| !has(&before, it));
    let suspects = Vec::from_iter(added.filter_map(|(path, route)| {
        let is_typo = |old: &&&&str| overlap(route, old, is_near) && !overlap(route, old, str::eq);
        Some((path, *route, **removed.iter().find(is_typo)?))
    }));
    if suspects.is_empty() {
        return None;
    }

    let (known, _) = lookup.known(table).await;
    let is_known = |route: &str| known.routes.iter().any(|it| overlap(route, it, str::eq));
    let mut suspects = suspects.into_iter();
    let (path, route, lost) =
        suspects.find(|(_, route, lost)| is_known(lost) && !is_known(route))?;
    let problem = format!("no known route matches {route}, and {lost} would be removed");
    Some((path.clone(), format!("{problem}: {ADVICE}")))
}

/// The names in the document that match nothing.
pub(super) async fn warnings(
    lookup: &Lookup<'_>,
    document: &DraftDocument<'_>,
    effect: &Effect,
    names: Names,
) -> Vec<String> {
    let (tree, table) = (&document.tree, &*effect.application);
    let mut named = services(tree, table, names.services);
    named.append(&mut services(tree, "upstreams", &["KEY"]));

    let routes = find(tree, table, names.routes);
    if named.is_empty() && routes.is_empty() {
        return Vec::new();
    }

    let (known, has_registry) = lookup.known(table).await;
    let tied = Vec::from_iter(
        named
            .iter()
            .filter_map(|(path, name)| check_version(path, name)),
    );
    named.retain(|_, name| !known.services.contains(*name));
    let services = named.into_iter().filter_map(|(path, name)| {
        let near = nearest(name, &known.services).map(String::as_str);
        let problem = format!("{path}: no service named {name} is known yet");
        (near.is_some() || has_registry).then(|| with_suggestion(problem, near))
    });
    let routes = routes.into_iter();
    let routes = routes.filter_map(|(path, route)| check_route(&path, route, &known));
    services.chain(tied).chain(routes).collect()
}

/// A route to `/shop/1.0.0` has no instance once the service registers as `/shop/1.0.1`.
fn check_version(path: &str, service: &str) -> Option<String> {
    let advice =
        catena_registry::layout::version_advice(service).filter(|_| path.contains(".routes."))?;
    Some(format!(
        "{path}: {service} is one version of a service, so the next version gets no requests: {advice}"
    ))
}

fn check_route(path: &str, route: &str, known: &KnownNames) -> Option<String> {
    let find = |is_same: fn(&str, &str) -> bool| {
        known.routes.iter().find(|it| overlap(route, it, is_same))
    };
    if known.routes.contains(route) || pattern(route).is_none() || find(str::eq).is_some() {
        return None;
    }
    let near = find(is_near).map(String::as_str);
    let problem = format!("{path}: no known route matches {route}");
    (near.is_some() || known.has_all_routes).then(|| with_suggestion(problem, near))
}

pub(super) fn with_suggestion(problem: String, near: Option<&str>) -> String {
    match near {
        Some(near) => format!("{problem}: did you mean {near}?"),
        None => problem,
    }
}

/// The path of a route, without its method.
fn pattern(route: &str) -> Option<PathPattern> {
    let path = HostPatterns::unqualified(route)
        .rsplit(' ')
        .next()?
        .trim_start_matches('/');
    PathPattern::parse(&format!("/{path}"))
}

fn is_near(own: &str, known: &str) -> bool {
    nearest(own, [known]).is_some()
}

/// Whether some path matches both routes.
fn overlap(first: &str, second: &str, is_same: fn(&str, &str) -> bool) -> bool {
    let Some((first, second)) = pattern(first).zip(pattern(second)) else {
        return false;
    };

    let (first, second) = (first.segments(), second.segments());
    for index in 0.. {
        match (first.get(index), second.get(index)) {
            (Some(Segment::Rest(_)), _) | (_, Some(Segment::Rest(_))) | (None, None) => break,
            (Some(Segment::Literal(a)), Some(Segment::Literal(b))) if !is_same(a, b) => {
                return false;
            }
            (Some(_), Some(_)) => {}
            (Some(_), None) | (None, Some(_)) => return false,
        }
    }
    true
}
