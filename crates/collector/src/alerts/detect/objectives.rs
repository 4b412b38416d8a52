//! [`Objectives`]: the table `objectives` of the collector's documents.

use std::collections::BTreeMap;

use catena_app::module::{DocumentResult, Reader};
use catena_middleware::path::{HostPatterns, PathRules};
use http::Method;
use serde::{Deserialize, Deserializer};

use crate::alerts::AlertKind;

const PATH: &str = "collector.objectives";

/// The most entries in the table.
const ENTRIES_MAX: usize = 1000;

/// The latencies that the histograms of reports can tell apart.
const LATENCY_MS: std::ops::RangeInclusive<f64> = 1.0..=200_000.0;

/// What a service or route promises. Shares are from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Objective {
    pub(super) is_enabled: bool,
    /// The share of events that must succeed.
    pub(super) success: f64,
    /// The share of events that must end within `latency_ms`.
    pub(super) fast: f64,
    pub(super) latency_ms: f64,
}

const DEFAULT: Objective = Objective {
    is_enabled: true,
    success: 0.999,
    fast: 0.99,
    latency_ms: 250.0,
};

impl Objective {
    /// The share of events that must be good.
    pub(super) fn target(&self, kind: AlertKind) -> f64 {
        match kind {
            AlertKind::Errors => self.success,
            _ => self.fast,
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Entry {
    service: String,
    route: String,
    enabled: Option<bool>,
    #[serde(deserialize_with = "percentage")]
    success: Option<f64>,
    #[serde(deserialize_with = "percentage")]
    fast: Option<f64>,
    latency: Option<String>,
}

fn percentage<'de, D: Deserializer<'de>>(from: D) -> Result<Option<f64>, D::Error> {
    let parse = |text: &str| catena_text::percentage(text).ok();
    catena_util::de::quantity(from, parse, "a percentage, such as 99.5%")
}

/// The method and the path of a route such as `GET /users/{id}`. The name of a gRPC method or a topic
/// counts as a path without a method.
fn method_and_path(route: &str) -> (Option<Method>, String) {
    let route = HostPatterns::unqualified(route);
    let (method, path) = route.trim().split_once(' ').unwrap_or(("", route));
    let path = format!("/{}", path.trim().trim_start_matches('/'));
    (method.to_ascii_uppercase().parse().ok(), path)
}

/// Returns a test for the routes that the `route` of an entry covers.
pub(crate) fn route_pattern(pattern: &str) -> impl Fn(&str) -> bool + use<> {
    let ((method, path), mut rules) = (method_and_path(pattern), PathRules::default());
    let _is_pattern = rules.insert(&path, Vec::from_iter(method), ());
    move |route| {
        let (method, path) = method_and_path(route);
        rules.find(&method.unwrap_or(Method::POST), &path).is_some()
    }
}

impl Entry {
    /// Replaces the values that the entry sets.
    fn apply(&self, inherited: Objective) -> Result<Objective, String> {
        let share = |name, percent: Option<f64>, inherited| match percent {
            None => Ok(inherited),
            // Below 90 %, hardly any share of bad events reaches the burn rate of an alert.
            Some(percent @ 90.0..100.0) => Ok(percent / 100.0),
            Some(_) => Err(format!(
                "{name}: expected a percentage from 90 to below 100"
            )),
        };

        let latency_ms = match &self.latency {
            None => inherited.latency_ms,
            Some(text) => (catena_text::duration(text).ok())
                .map(|time| time.as_secs_f64() * 1000.0)
                .filter(|millis| LATENCY_MS.contains(millis))
                .ok_or("latency: expected a time from 1ms to 200s")?,
        };
        Ok(Objective {
            is_enabled: self.enabled.unwrap_or(inherited.is_enabled),
            success: share("success", self.success, inherited.success)?,
            fast: share("fast", self.fast, inherited.fast)?,
            latency_ms,
        })
    }
}

/// The objectives of all services.
#[derive(Clone, Debug, Default)]
pub(crate) struct Objectives {
    /// By service and route, as they are written. An empty name stands for all others.
    entries: BTreeMap<String, BTreeMap<String, Objective>>,
    /// For each service, the routes of `entries` as patterns.
    patterns: BTreeMap<String, PathRules<String>>,
}

impl PartialEq for Objectives {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl Objectives {
    pub(crate) fn read(reader: &Reader<'_>) -> DocumentResult<Self> {
        let entries: Option<Vec<Entry>> = reader.get(PATH)?;
        Self::new(entries.unwrap_or_default()).map_err(|problem| reader.invalid(PATH, problem))
    }

    /// These objectives, with the default one turned off unless an entry sets it.
    pub(crate) fn without_default(mut self) -> Self {
        let off = Objective {
            is_enabled: false,
            ..DEFAULT
        };
        let of_all_services = self.entries.entry(String::new()).or_default();
        of_all_services.entry(String::new()).or_insert(off);
        self
    }

    pub(super) fn new(entries: Vec<Entry>) -> Result<Self, String> {
        if entries.len() > ENTRIES_MAX {
            return Err(format!("expected at most {ENTRIES_MAX} entries"));
        }

        // An entry inherits from more general ones, which this order puts first.
        let mut entries: Vec<_> = (1..).zip(entries).collect();
        entries.sort_by_key(|(_, it)| (!it.service.is_empty(), !it.route.is_empty()));

        let mut all = Self::default();
        for (number, entry) in entries {
            let invalid = |problem: &str| format!("entry {number}: {problem}");
            if entry.service.is_empty() && !entry.route.is_empty() {
                return Err(invalid("a route needs a service"));
            }

            let objective = entry.apply(all.of(&entry.service, "").1);
            let objective = objective.map_err(|problem| invalid(&problem))?;

            if !entry.route.is_empty() {
                let (method, path) = method_and_path(&entry.route);
                let patterns = all.patterns.entry(entry.service.clone()).or_default();
                // Any other text still matches a route with exactly this name.
                let _is_pattern =
                    patterns.insert(&path, Vec::from_iter(method), entry.route.clone());
            }

            let routes = all.entries.entry(entry.service).or_default();
            if routes.insert(entry.route, objective).is_some() {
                return Err(invalid("another entry has the same service and route"));
            }
        }
        Ok(all)
    }

    /// The objective of a route, and the route of its entry; empty for the entry of a service.
    pub(super) fn of(&self, service: &str, route: &str) -> (&str, Objective) {
        let get = |service: &str, route: &str| self.entries.get(service)?.get_key_value(route);
        let by_pattern = || {
            let patterns = self.patterns.get(service).filter(|_| !route.is_empty())?;
            let (method, path) = method_and_path(route);
            get(
                service,
                patterns.find(&method.unwrap_or(Method::POST), &path)?,
            )
        };
        let found = get(service, route).or_else(by_pattern);
        let found = found.or(get(service, "")).or(get("", ""));
        found.map_or(("", DEFAULT), |(route, objective)| (route, *objective))
    }

    /// The objective for calls to a service. Callers do not count by route, so this is the weakest
    /// of the service's objectives.
    pub(super) fn of_calls(&self, service: &str) -> Objective {
        let routes = self
            .entries
            .get(service)
            .into_iter()
            .flat_map(BTreeMap::values);
        routes.fold(self.of(service, "").1, |weakest, route| Objective {
            is_enabled: weakest.is_enabled && route.is_enabled,
            success: weakest.success.min(route.success),
            fast: weakest.fast.min(route.fast),
            latency_ms: weakest.latency_ms.max(route.latency_ms),
        })
    }

    /// The services and routes that the table names.
    pub(super) fn named(&self) -> impl Iterator<Item = (&String, &String)> {
        let services = self
            .entries
            .iter()
            .filter(|(service, _)| !service.is_empty());
        services.flat_map(|(service, routes)| routes.keys().map(move |route| (service, route)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(entries: Value) -> Result<Objectives, String> {
        Objectives::new(serde_json::from_value(entries).unwrap())
    }

    #[test]
    fn route_inherits_from_its_service_and_from_the_entry_for_all() {
        let all = parse(json!([
            {"service": "a", "route": "GET /x", "latency": "2s"},
            {"service": "a", "success": 95},
            {"fast": 90},
        ]));
        let all = all.unwrap();
        let (route, own) = all.of("a", "GET /x");
        let found = (route, own.success, own.fast, own.latency_ms);
        assert_eq!(found, ("GET /x", 0.95, 0.9, 2000.0));
        assert_eq!(all.of("a", "GET /y"), all.of("a", ""));
        assert_eq!(all.of("b", "").1.success, DEFAULT.success);
        assert_eq!(all.of_calls("a"), own);
    }

    #[test]
    fn invalid_entries_are_refused() {
        for (entries, problem) in [
            (json!([{"success": 0.999}]), "entry 1: success: expected"),
            (json!([{"fast": 100}]), "entry 1: fast: expected"),
            (json!([{"latency": "1h"}]), "entry 1: latency: expected"),
            (json!([{"route": "GET /"}]), "entry 1: a route needs"),
            (json!([{}, {}]), "entry 2: another entry"),
        ] {
            let error = parse(entries).unwrap_err();
            assert!(error.starts_with(problem), "{error}");
        }
    }

    #[test]
    fn routes_are_patterns_and_shares_can_have_a_percent_sign() {
        let entries = serde_json::json!([
            {"service": "shop", "route": "get /items/:id", "success": "95%"},
            {"service": "shop", "route": "/items/**", "success": 96},
        ]);
        let all = Objectives::new(serde_json::from_value(entries).unwrap()).unwrap();
        for (route, entry, success) in [
            ("GET /items/{item}", "get /items/:id", 0.95),
            ("PUT /items/{item}", "/items/**", 0.96),
            ("GET /orders", "", 0.999),
        ] {
            let (found, objective) = all.of("shop", route);
            assert_eq!((found, objective.success), (entry, success));
        }
    }
}
