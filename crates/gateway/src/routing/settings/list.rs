//! [`RoutingSettings`]: the list of routes. Contradictory routes are refused.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
    sync::Arc,
};

use catena_middleware::path::CheckedRules;
use catena_util::de::invalid;
use serde::{
    Deserialize, Deserializer,
    de::{SeqAccess, Visitor, value::SeqAccessDeserializer},
};

use super::{Conditions, RouteSettings};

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
            .flat_map(|route| route.conditions.host_names());
        BTreeSet::from_iter(hosts).into_iter().collect()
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
        for host in conditions.host_keys() {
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

/// Finds open routes below a route with `allow` or `deny`.
fn warn_about_lost_restrictions(routes: &mut [RouteSettings]) {
    let restricted = routes.iter().filter(|route| route.networks.restricts());
    let restricted = Vec::from_iter(restricted.cloned());
    for route in routes {
        if restricted.iter().any(|other| route.escapes(other)) {
            let message = "this route takes requests from a route with `allow` or `deny`, and is open to all clients: repeat the restriction, or set `allow: \"::/0\"` if that is intended";
            route.check.warn("path", message);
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

        warn_about_shared_hosts(&mut routes);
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
