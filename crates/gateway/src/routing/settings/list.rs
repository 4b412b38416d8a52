//! [`RoutingSettings`]: the list of routes. Contradictory routes are refused.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fmt,
    path::PathBuf,
    sync::Arc,
};

use catena_app::auth::is_broad;
use catena_middleware::path::CheckedRules;
use catena_util::de::invalid;
use http::{HeaderName, header};
use serde::{
    Deserialize, Deserializer,
    de::{SeqAccess, Visitor, value::SeqAccessDeserializer},
};

use super::{Conditions, RouteSettings, Target, auth_request::AuthRequestSetting};

/// The routes of the gateway.
#[derive(Clone, Debug, Default)]
pub struct RoutingSettings {
    pub(in crate::routing) routes: Vec<Arc<RouteSettings>>,
    warnings: Vec<(String, String)>,
}

impl RoutingSettings {
    /// The settings that cannot work as they are written: their keys below the list, such as
    /// `0.path`, and what to write instead.
    pub fn warnings(&self) -> Vec<(String, String)> {
        self.warnings.clone()
    }

    /// The hosts of all routes.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let hosts = self
            .routes
            .iter()
            .flat_map(|route| route.conditions.hosts.iter());
        BTreeSet::from_iter(hosts)
            .into_iter()
            .map(str::to_owned)
            .collect()
    }

    /// Whether an `auth-request` sets this header.
    pub(crate) fn takes_from_answers(&self, name: &HeaderName) -> bool {
        let mut requests = self.routes.iter().filter_map(|route| route.auth_request());
        requests.any(|request| request.headers.contains(name))
    }

    /// The name of each route in logs and metrics: its path, and its hosts if other hosts have that path too.
    pub(in crate::routing) fn labels(&self) -> impl Iterator<Item = String> {
        let mut hosts_by_path = HashMap::<_, HashSet<_>>::new();
        for route in &self.routes {
            hosts_by_path
                .entry(route.path.as_str())
                .or_default()
                .insert(&route.conditions.hosts);
        }

        self.routes
            .iter()
            .map(move |route| match route.path.as_str() {
                path if hosts_by_path[path].len() > 1 => route.conditions.hosts.qualify(path),
                path => path.to_owned(),
            })
    }

    /// The positions of the routes that overlap a restriction in part, and of the restrictions that cover less
    /// than they seem to, each with an explanation.
    pub(crate) fn overlaps(&self) -> Vec<(usize, String)> {
        let routes = || self.routes.iter().enumerate();
        let scopes = Vec::from_iter(self.routes.iter().map(|route| route.scope()));

        let mut found = Vec::new();
        for (position, strict) in routes().filter(|(_, route)| route.is_restriction()) {
            let uncovered = strict.scope().uncovered_folder(&scopes);
            found.extend(uncovered.map(|message| (position, message)));

            for (index, route) in routes().filter(|(_, route)| strict.is_stricter_than(route)) {
                // A route inside the other kinds of restriction must say that it is an exception.
                if strict.is_block()
                    && let Some(message) = strict.scope().lost_method(route.scope(), &scopes)
                {
                    found.push((index, message));
                }
                if let Some(example) = strict.scope().overlap(route.scope(), &scopes) {
                    let message = format!(
                        "the restriction of routes.{position} also applies to requests such as \
                         {example}: to decide otherwise, add a route for exactly the path and host \
                         that both share"
                    );
                    found.push((index, message));
                }
            }
        }
        found
    }

    /// The positions of the routes whose `fallback` is for one exact path at the top of a folder.
    pub(crate) fn exact_fallbacks(&self) -> impl Iterator<Item = (usize, &str)> {
        self.routes.iter().enumerate().filter_map(|(index, route)| {
            let path = route.path.as_str();
            (route.folder()?.fallback.is_some() && path.ends_with('/')).then_some((index, path))
        })
    }

    /// The position of a restriction that matches one of the gateway's own paths, but is too broad to
    /// apply to it.
    pub(crate) fn fails_to_restrict(&self, path: &str) -> Option<usize> {
        let is_taken = self.routes.iter().any(|route| {
            route.path.matches(path)
                && !is_broad(&route.path)
                && route.conditions == Conditions::default()
        });
        let mut routes = self.routes.iter();
        routes.position(|route| !is_taken && route.is_restriction() && route.path.matches(path))
    }

    /// The positions of the routes whose folders cannot be served now, each with the cause.
    pub(crate) fn folder_problems(
        &self,
        allowed: &[PathBuf],
    ) -> impl Iterator<Item = (usize, String)> {
        let routes = self.routes.iter().enumerate();
        routes.filter_map(|(index, route)| Some((index, route.folder()?.problem(allowed)?)))
    }
}

/// Finds routes that an earlier route hides for some of their hosts.
fn warn_about_shared_hosts(routes: &mut [RouteSettings]) {
    let mut owners = HashMap::new();
    for route in routes {
        let conditions = &route.conditions;
        let mut methods = Vec::from_iter(conditions.methods.iter().map(Some));
        methods.extend(methods.is_empty().then_some(None));

        let mut is_hidden = false;
        for host in conditions.hosts.iter() {
            for method in &methods {
                let key = (
                    route.path.shape(),
                    host,
                    *method,
                    &conditions.headers,
                    &conditions.cookies,
                );
                is_hidden |= *owners.entry(key).or_insert(&conditions.hosts) != &conditions.hosts;
            }
        }

        if is_hidden {
            let message = "an earlier route has the same path for one of these hosts, and applies instead: remove the host from one of them";
            route.check.warn("path", message);
        }
    }
}

/// Finds open routes below a route with `allow`, `deny` or `auth-request`.
fn warn_about_lost_restrictions(routes: &mut [RouteSettings]) {
    let restricted = routes.iter().filter(|route| route.is_restriction());
    let restricted = Vec::from_iter(restricted.cloned());
    for route in routes {
        let escaped = Vec::from_iter(restricted.iter().filter(|other| route.escapes(other)));
        if route.auth_request == AuthRequestSetting::Absent
            && escaped.iter().any(|other| other.auth_request().is_some())
        {
            let message = "this route takes requests from a route with `auth-request`, and asks \
                nobody: repeat the setting, or set `auth-request: off` if that is intended";
            route.check.warn("path", message);
        }

        if !route.networks.restricts() && escaped.iter().any(|other| other.networks.restricts()) {
            let message = "this route takes requests from a route with `allow` or `deny`, and is open to all clients: repeat the restriction, or set `allow: \"::/0\"` if that is intended";
            route.check.warn("path", message);
        }
    }
}

/// Gives each route the `headers` of those with an `auth-request` that it escapes, or whose upstream it shares.
fn reserve_headers(routes: &mut [RouteSettings]) {
    let guarded = routes.iter().filter(|route| route.auth_request().is_some());
    for other in Vec::from_iter(guarded.cloned()) {
        let set = other
            .auth_request()
            .into_iter()
            .flat_map(|request| &request.headers);
        let names = Vec::from_iter(set.flat_map(reserved_names));
        for route in routes.iter_mut() {
            if !route.target.may_share_instances(&other.target) && !route.escapes(&other) {
                continue;
            }
            for name in &names {
                if !route.reserved_headers.contains(name) {
                    route.reserved_headers.push(name.clone());
                }
            }
        }
    }
}

/// The names under which a client could send a header. A `grpc` route removes `grpc-metadata-`.
fn reserved_names(name: &HeaderName) -> Vec<HeaderName> {
    // An upstream verifies these itself, and its other routes need the client's.
    let is_credential = |name: &HeaderName| [header::AUTHORIZATION, header::COOKIE].contains(name);
    if is_credential(name) {
        return Vec::new();
    }

    let plain = name
        .as_str()
        .trim_start_matches("grpc-metadata-")
        .replace('_', "-");
    [format!("grpc-metadata-{plain}"), plain]
        .iter()
        .filter_map(|name| name.parse().ok())
        .filter(|name| !is_credential(name))
        .collect()
}

/// Finds different upstreams with one name, which would share their circuit breakers.
fn warn_about_shared_names(routes: &mut [RouteSettings]) {
    for index in 0..routes.len() {
        let target = &routes[index].target;
        if matches!(target, Target::Url(servers) if servers.name.is_some())
            && routes.iter().any(|other| target.has_name_of(&other.target))
        {
            routes[index]
                .check
                .warn("name", "another route has this name for other servers");
        }
    }
}

impl<'de> Deserialize<'de> for RoutingSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_option(RoutesVisitor)
    }
}

struct RoutesVisitor;

impl<'de> Visitor<'de> for RoutesVisitor {
    type Value = RoutingSettings;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of routes")
    }

    /// A key without a value.
    fn visit_none<E>(self) -> Result<RoutingSettings, E> {
        Ok(RoutingSettings::default())
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<RoutingSettings, D::Error> {
        from.deserialize_seq(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<RoutingSettings, A::Error> {
        let mut routes = Vec::<RouteSettings>::deserialize(SeqAccessDeserializer::new(items))?;
        let protected = Vec::from_iter(routes.iter().filter(|it| it.is_single_writer).cloned());
        for route in &mut routes {
            if protected.iter().any(|other| route.bypasses(other)) {
                let message = "all regions would pass writes on to a service that has a single writer: set `single-writer` to true, or to false if that is intended, or set `methods: [GET]`";
                route.check.warn("single-writer", message);
            }
        }

        reserve_headers(&mut routes);
        warn_about_shared_hosts(&mut routes);
        warn_about_shared_names(&mut routes);
        warn_about_lost_restrictions(&mut routes);

        let checked = CheckedRules::new(routes, |route| {
            let conditions = Conditions {
                methods: Vec::new(),
                ..route.conditions.clone()
            };
            let key = (route.path.shape(), conditions);
            (key, &mut route.conditions.methods, &route.check)
        });

        let checked = checked.map_err(|(first, second)| {
            invalid::<A::Error>(&format!(
                "one route for each path, method and condition (routes.{second} repeats routes.{first})"
            ))
        })?;
        Ok(RoutingSettings {
            routes: checked.rules.into_iter().map(Arc::new).collect(),
            warnings: checked.warnings,
        })
    }
}
