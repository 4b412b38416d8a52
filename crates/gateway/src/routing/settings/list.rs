//! [`RoutingSettings`]: the list of routes. Contradictory routes are refused.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fmt,
    path::PathBuf,
    sync::Arc,
};

use catena_middleware::path::{CheckedRules, holes::ListedRule};
use catena_util::de::invalid;
use http::HeaderName;
use serde::{
    Deserialize, Deserializer,
    de::{SeqAccess, Visitor, value::SeqAccessDeserializer},
};

use super::{Conditions, RouteSettings, Servers};
use crate::routing::identity::Vouchers;

/// The routes of the gateway.
#[derive(Clone, Debug, Default)]
pub struct RoutingSettings {
    pub(in crate::routing) routes: Vec<Arc<RouteSettings>>,
    /// The number of routes as they are written. `routes` lacks those that another one hides.
    written: usize,
    warnings: Vec<(String, String)>,
}

impl RoutingSettings {
    /// The settings that cannot work as they are written: their keys below the list, such as
    /// `0.path`, and what to write instead.
    pub fn warnings(&self) -> Vec<(String, String)> {
        self.warnings.clone()
    }

    /// The same routes, as those of the group with this key.
    pub(crate) fn below(mut self, group: &str) -> Self {
        for route in self.routes.iter_mut().map(Arc::make_mut) {
            route.place = format!("{group}.{}", route.place);
        }
        self
    }

    /// Adds the routes of other lists. No two of all these lists may have a route for the same requests.
    /// Returns the warnings about the routes together, with keys below `gateway`.
    pub(crate) fn append(&mut self, lists: Vec<Self>) -> Vec<(String, String)> {
        let mut routes: Vec<_> = self.routes.drain(..).map(Arc::unwrap_or_clone).collect();
        for list in lists {
            for mut route in list.routes.into_iter().map(Arc::unwrap_or_clone) {
                route.position += self.written;
                routes.push(route);
            }
            self.written += list.written;
        }

        warn_about_several_writers(&mut routes);
        warn_about_shared_names(&mut routes);
        let mut warnings = Vec::new();
        for route in &routes {
            let own = route.check.warnings();
            warnings
                .extend(own.map(|(key, text)| (format!("{}.{key}", route.place), text.to_owned())));
        }
        self.routes = routes.into_iter().map(Arc::new).collect();
        warnings
    }

    /// Whether a route serves files.
    #[doc(hidden)]
    pub fn has_folders(&self) -> bool {
        self.routes.iter().any(|route| route.folder().is_some())
    }

    /// The routes that apply.
    pub(crate) fn listed(&self) -> Vec<&RouteSettings> {
        self.routes.iter().map(Arc::as_ref).collect()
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

    /// Whether an `auth-request` sets a header, and no route lets clients send it.
    pub(crate) fn always_removes(&self, name: &HeaderName) -> bool {
        let is_passed = |route: &Arc<RouteSettings>| route.passed_headers.contains(name);
        Vouchers::of(self.listed()).is_some_and(|vouchers| vouchers.contains(name.as_str()))
            && !self.routes.iter().any(is_passed)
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

    /// The keys and paths of the routes whose `fallback` is for one exact path at the top of a folder.
    pub(crate) fn exact_fallbacks(&self) -> impl Iterator<Item = (String, &str)> {
        self.routes.iter().filter_map(|route| {
            let path = route.path.as_str();
            (route.folder()?.fallback.is_some() && path.ends_with('/')).then(|| (route.key(), path))
        })
    }

    /// The places of the routes whose folders cannot be served now, each with the cause.
    pub(crate) fn folder_problems(
        &self,
        allowed: &[PathBuf],
    ) -> impl Iterator<Item = (&str, String)> {
        let routes = self.routes.iter();
        routes.filter_map(|route| Some((route.place.as_str(), route.folder()?.problem(allowed)?)))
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

/// Finds the routes through which all regions would write to an upstream that has a single writer.
fn warn_about_several_writers(routes: &mut [RouteSettings]) {
    let protected = routes.iter().filter(|route| route.is_single_writer);
    let protected = HashSet::<_>::from_iter(protected.flat_map(|route| route.target.upstreams()));

    for route in routes.iter_mut().filter(|route| route.writes_everywhere()) {
        if route
            .target
            .upstreams()
            .iter()
            .any(|upstream| protected.contains(upstream))
        {
            let message = "all regions would pass writes on to a service that has a single writer: \
                set `single-writer` to true, or to false if that is intended, or set `methods: [GET]`";
            route.check.warn("single-writer", message);
        }
    }
}

/// Finds different upstreams with one name, which would share their circuit breakers.
fn warn_about_shared_names(routes: &mut [RouteSettings]) {
    // `None` stands for a service in the registry.
    let mut bearers = HashMap::<String, HashSet<Option<Servers>>>::new();
    for route in routes.iter() {
        let services = route
            .target
            .service_names()
            .into_iter()
            .map(|name| (name, None));
        let named = route
            .target
            .named_servers()
            .map(|(name, servers)| (name, Some(servers.clone())));
        for (name, bearer) in services.chain(named) {
            bearers.entry(name.to_owned()).or_default().insert(bearer);
        }
    }

    for route in routes {
        if route
            .target
            .named_servers()
            .is_some_and(|(name, _)| bearers[name].len() > 1)
        {
            route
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
        for (position, route) in routes.iter_mut().enumerate() {
            route.position = position;
            route.place = format!("routes.{position}");
        }
        let written = routes.len();

        warn_about_several_writers(&mut routes);
        warn_about_shared_hosts(&mut routes);
        warn_about_shared_names(&mut routes);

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
            written,
            warnings: checked.warnings,
        })
    }
}
