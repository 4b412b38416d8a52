//! Finds the settings that are valid by themselves, but do not fit the rest of the gateway's tables.

use std::collections::HashSet;

use catena_app::{
    auth::AuthSettings,
    module::{DocumentResult, Reader},
};
use catena_middleware::path::{HostPatterns, ListedRule, Role, ScopeIndex, find_gaps};
use serde_json::Value;

use crate::{
    LiveFeatureSettings, NAME,
    policies::LimitBy,
    routing::{EXTERNAL, RouteSettings},
};

/// The keys in `upstreams` that choose an instance.
const BALANCING_KEYS: [&str; 6] = ["balance", "hash-key", "zones", "subset", "labels", "split"];

/// The most rules for one path and host that a check compares.
const CANDIDATES_MAX: usize = 64;

/// The most hosts of one route that a check tries.
const HOSTS_MAX: usize = 8;

/// A host that no rule names.
const OTHER_HOST: &str = "other.invalid";

/// The key of a setting below the gateway's table, and a warning about it.
pub(crate) type Advice = (String, String);

/// Warns of settings that can have no effect. Their publication is refused.
pub(crate) fn warn(documents: &Reader<'_>) -> DocumentResult<()> {
    let upstreams: Option<Value> = documents.get(&format!("{NAME}.upstreams"))?;
    let external = &upstreams.unwrap_or_default()[EXTERNAL];
    for key in BALANCING_KEYS
        .iter()
        .filter(|key| external.get(key).is_some())
    {
        let advice = "has no effect here: give the route a `name`, and set it for that name";
        documents.warn(&format!("{NAME}.upstreams.{EXTERNAL}.{key}"), advice);
    }
    Ok(())
}

/// The settings that are probably mistakes, but can be intended.
pub(crate) fn advice(tables: &LiveFeatureSettings) -> Vec<Advice> {
    let routes = Routes::of(tables);
    [
        about_routes(tables, &routes),
        about_sites(tables, &routes),
        about_policies(tables, &routes),
    ]
    .concat()
}

/// The access rules that do not fit the routes. Only a running gateway knows both.
pub(crate) fn about_access_rules(tables: &LiveFeatureSettings, auth: &AuthSettings) -> Vec<Advice> {
    let (routes, rules) = (Routes::of(tables), auth.access_rules());
    let mut warnings = Vec::new();
    for rule in &rules {
        // A route for all hosts may serve this one.
        let is_served = |host: &&str| {
            routes
                .serving(*rule, &HostPatterns::example_of(host))
                .is_some()
        };
        if let Some(host) = routes
            .unknown_hosts(rule.scope().hosts)
            .find(|host| !is_served(host))
        {
            let name = rule.name();
            warnings.push(format!(
                "{name} names the host {host}, but no route does: check its spelling"
            ));
        }
    }
    let gaps = routes.other_hosts(&rules, |_, _| true).into_iter();
    warnings.extend(gaps.map(|(_, warning)| warning));
    Vec::from_iter(
        warnings
            .into_iter()
            .map(|warning| ("routes".to_owned(), warning)),
    )
}

fn about_routes(tables: &LiveFeatureSettings, routes: &Routes<'_>) -> Vec<Advice> {
    let mut gaps = find_gaps(&routes.all);
    let is_same_site = |strict: &RouteSettings, route: &RouteSettings| {
        strict.is_block() || strict.has_target_of(route)
    };
    gaps.extend(routes.other_hosts(&routes.all, is_same_site));
    let mut warnings = Vec::from_iter(
        gaps.into_iter()
            .map(|(route, warning)| (route.position, warning)),
    );

    warnings.extend(tables.routes.detours());

    let warned = HashSet::<_>::from_iter(warnings.iter().map(|(position, _)| *position));
    for (position, path) in tables.routes.exact_fallbacks() {
        if !warned.contains(&position) {
            let warning =
                format!("{path} serves only one page, and not {path}app.js: write {path}{{*rest}}");
            warnings.push((position, warning));
        }
    }

    let keyed = |(position, warning)| (format!("routes.{position}.path"), warning);
    warnings.into_iter().map(keyed).collect()
}

fn about_sites(tables: &LiveFeatureSettings, routes: &Routes<'_>) -> Vec<Advice> {
    let mut advice = Vec::new();
    for (index, site) in tables.web.sites.iter().enumerate() {
        let key = format!("web.sites.{index}");
        advice.extend(routes.misspelt_hosts(&key, &site.hosts));

        let has_page = |status: &str| site.error_pages.contains_key(status);
        if has_page("502") && !has_page("503") && !has_page("5xx") {
            let warning = "a stopped upstream gives 503, not 502: write 5xx for its page";
            advice.push((key, warning.to_owned()));
        }
    }
    advice
}

fn about_policies(tables: &LiveFeatureSettings, routes: &Routes<'_>) -> Vec<Advice> {
    let policies = Vec::from_iter(&tables.policies.paths);
    let mut advice = Vec::new();
    let gaps = find_gaps(&policies).into_iter();
    for (policy, warning) in gaps.chain(routes.other_hosts(&policies, |_, _| true)) {
        advice.push((format!("policies.paths.{}.path", policy.position), warning));
    }

    for policy in policies {
        let key = format!("policies.paths.{}", policy.position);
        advice.extend(routes.misspelt_hosts(&key, &policy.hosts));

        for limit in &policy.limits {
            if let LimitBy::Header(name) = &limit.by
                && tables.routes.always_removes(name)
            {
                let warning = format!(
                    "limits come before `auth-request`, so this one never sees {name}, and counts by address"
                );
                advice.push((key.clone(), warning));
            }
        }
    }
    advice
}

/// The routes, prepared for comparisons with other rules.
struct Routes<'a> {
    all: Vec<&'a RouteSettings>,
    /// The routes that serve everyone.
    open: ScopeIndex<'a>,
    hosts: HostPatterns,
    /// A pattern such as `*.example.com` for each parent domain of these hosts.
    domains: HashSet<String>,
}

impl<'a> Routes<'a> {
    fn of(tables: &'a LiveFeatureSettings) -> Self {
        let all = tables.routes.listed();
        let open = all
            .iter()
            .enumerate()
            .filter(|(_, route)| route.role() == Role::Serves);
        let open = open.map(|(index, &route)| (index, route.scope())).collect();

        let hosts = tables.routes.hosts();
        let domains = hosts.iter().flat_map(|host| {
            let dots = host.match_indices('.');
            dots.map(|(dot, _)| format!("*{}", &host[dot..]))
        });
        Self {
            domains: domains.collect(),
            hosts: hosts.into_iter().collect(),
            all,
            open,
        }
    }

    /// The patterns that match no host of a route; none if no route names a host.
    fn unknown_hosts<'h>(&self, hosts: &'h HostPatterns) -> impl Iterator<Item = &'h str> {
        hosts
            .iter()
            .filter(|host| self.hosts.rank(host).is_none() && !self.domains.contains(*host))
    }

    fn misspelt_hosts(&self, key: &str, hosts: &HostPatterns) -> Vec<Advice> {
        let warning = |host| format!("no route names the host {host}: check its spelling");
        self.unknown_hosts(hosts)
            .map(|host| (key.to_owned(), warning(host)))
            .collect()
    }

    /// The open route that would get all paths of a rule on a host.
    fn serving(&self, rule: &impl ListedRule, host: &str) -> Option<&'a RouteSettings> {
        let index = self.open.covering(rule.scope().path, host).next()?;
        Some(self.all[index])
    }

    /// Finds the restrictions for some hosts that a client avoids by naming another host of the same site.
    fn other_hosts<'r, R: ListedRule>(
        &self,
        rules: &[&'r R],
        is_same_site: impl Fn(&R, &RouteSettings) -> bool,
    ) -> Vec<(&'r R, String)> {
        let index = ScopeIndex::from_iter(rules.iter().map(|rule| rule.scope()).enumerate());
        let gap = |strict: &'r R| {
            let scope = strict.scope();
            let host = HostPatterns::example_of(scope.hosts.iter().next()?);
            let route = self
                .serving(strict, &host)
                .filter(|route| is_same_site(strict, route))?;

            let is_decided = |other: &str| {
                let mut on_other_host = index.covering(scope.path, other).take(CANDIDATES_MAX);
                on_other_host.any(|found| {
                    let found = rules[found];
                    let is_as_strict =
                        found.role() == Role::Restricts && !strict.differs_from(found);
                    // A rule for exactly this path says what the other hosts get.
                    is_as_strict || scope.path.covers(found.scope().path)
                })
            };
            let (other, route) = other_names(&host, route).find_map(|other| {
                let found = self.serving(strict, &other)?;
                let is_same = std::ptr::eq(found, route) || found.has_target_of(route);
                (is_same && !is_decided(&other)).then_some((other, found))
            })?;

            let remedy = if route.scope().hosts.is_empty() {
                "give that route its `hosts`, or restrict all hosts"
            } else {
                "restrict that host too"
            };
            let warning = format!(
                "routes.{} also serves {other}{}, which escapes {} for {}: {remedy}",
                route.position,
                scope.path.example("x"),
                strict.name(),
                scope.hosts.qualify(strict.written_path())
            );
            Some((strict, warning))
        };
        let restrictions = rules
            .iter()
            .copied()
            .filter(|rule| rule.role() == Role::Restricts);
        restrictions.filter_map(gap).collect()
    }
}

/// The hosts that may lead to the same site as `host`, which `route` serves. The other hosts of a wildcard
/// are usually other tenants.
fn other_names(host: &str, route: &RouteSettings) -> impl Iterator<Item = String> {
    let twin = match host.strip_prefix("www.") {
        Some(domain) => domain.to_owned(),
        None => format!("www.{host}"),
    };
    let listed = route.scope().hosts.iter().take(HOSTS_MAX);
    let listed = listed.filter(|name| !name.contains('*')).map(str::to_owned);
    [OTHER_HOST.to_owned(), twin].into_iter().chain(listed)
}
