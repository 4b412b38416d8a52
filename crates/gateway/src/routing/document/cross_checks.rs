//! Finds the settings that are valid by themselves, but do not fit the rest of the gateway's tables.
//! None of them lets a request escape a rule; [`holes`](crate::routing::holes) finds those that do.

use std::collections::HashSet;

use catena_app::{
    auth::AccessRules,
    module::{DocumentResult, Reader},
};
use catena_middleware::path::{
    HostPatterns, PathPattern,
    holes::{ListedRule, RuleList},
};
use serde_json::Value;

use crate::{
    LiveFeatureSettings, NAME,
    policies::LimitBy,
    routing::{EXTERNAL, RouteSettings, holes::Routes},
};

/// The keys in `upstreams` that choose an instance.
const BALANCING_KEYS: [&str; 6] = ["balance", "hash-key", "zones", "subset", "labels", "split"];

/// The key of a setting, and a warning about it.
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
    let hosts = KnownHosts::of(tables);
    [
        about_routes(tables),
        about_sites(tables, &hosts),
        about_policies(tables, &hosts),
    ]
    .concat()
}

/// The access rules for a host that no route serves.
pub(crate) fn about_access_rules(
    tables: &LiveFeatureSettings,
    access: &AccessRules,
) -> Vec<Advice> {
    let (routes, hosts) = (Routes::of(&tables.routes), KnownHosts::of(tables));
    let mut advice = Vec::new();
    for rule in access.list().entries() {
        // A route for all hosts may serve this one.
        let mut unknown = hosts.unknown(rule.scope().hosts);
        if let Some(host) = unknown.find(|host| routes.list.covering(&rule.path, host).is_empty()) {
            let name = rule.rule.name();
            let warning =
                format!("{name} names the host {host}, but no route does: check its spelling");
            advice.push((format!("{NAME}.routes"), warning));
        }
    }
    advice
}

fn about_routes(tables: &LiveFeatureSettings) -> Vec<Advice> {
    let routes = Routes::of(&tables.routes);
    let mut advice = routes.list.advice();
    for route in tables.routes.listed() {
        advice.extend(login_loop(route, &routes).map(|warning| (route.key(), warning)));
    }

    let warned: HashSet<_> = advice.iter().map(|(key, _)| key.clone()).collect();
    for (key, path) in tables.routes.exact_fallbacks() {
        if !warned.contains(&key) {
            let warning =
                format!("{path} serves only one page, and not {path}app.js: write {path}{{*rest}}");
            advice.push((key, warning));
        }
    }
    advice
}

/// A warning if the `login` of a route sends browsers to a login again.
fn login_loop(route: &RouteSettings, routes: &Routes<'_>) -> Option<String> {
    let login = route.auth_request()?.login.as_ref()?.local_path()?;
    let host = route.scope().hosts.or_any().next()?;
    let serving = routes
        .list
        .covering(&PathPattern::parse(login)?.normalized(), host);
    let next = serving.first()?.rule.auth_request()?.login.as_ref()?;
    (next.local_path() == Some(login)).then(|| {
        format!(
            "the login {host}{login} needs a login itself: add a route for it with \
             `auth-request: off`"
        )
    })
}

fn about_sites(tables: &LiveFeatureSettings, hosts: &KnownHosts) -> Vec<Advice> {
    let mut advice = Vec::new();
    for (index, site) in tables.web.sites.iter().enumerate() {
        let key = format!("{NAME}.web.sites.{index}");
        advice.extend(hosts.misspelt(&key, &site.hosts));

        let has_page = |status: &str| site.error_pages.contains_key(status);
        if has_page("502") && !has_page("503") && !has_page("5xx") {
            let warning = "a stopped upstream gives 503, not 502: write 5xx for its page";
            advice.push((key, warning.to_owned()));
        }
    }
    advice
}

fn about_policies(tables: &LiveFeatureSettings, hosts: &KnownHosts) -> Vec<Advice> {
    let mut advice = RuleList::new(&tables.policies.paths).advice();
    for policy in &tables.policies.paths {
        let key = format!("{NAME}.{}", policy.place);
        advice.extend(hosts.misspelt(&key, &policy.hosts));

        let of_rates = policy.limits.iter().map(|limit| &limit.by);
        for by in of_rates.chain(policy.open_limits().iter().map(|limit| &limit.by)) {
            if let LimitBy::Header(name) = by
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

/// The hosts of the routes.
struct KnownHosts {
    hosts: HostPatterns,
    /// A pattern such as `*.example.com` for each parent domain of these hosts.
    domains: HashSet<String>,
}

impl KnownHosts {
    fn of(tables: &LiveFeatureSettings) -> Self {
        let hosts = tables.routes.hosts();
        let domains = hosts.iter().flat_map(|host| {
            let dots = host.match_indices('.');
            dots.map(|(dot, _)| format!("*{}", &host[dot..]))
        });
        Self {
            domains: domains.collect(),
            hosts: hosts.into_iter().collect(),
        }
    }

    /// The patterns that match no host of a route; none if no route names a host.
    fn unknown<'h>(&self, hosts: &'h HostPatterns) -> impl Iterator<Item = &'h str> {
        hosts
            .iter()
            .filter(|host| self.hosts.rank(host).is_none() && !self.domains.contains(*host))
    }

    fn misspelt(&self, key: &str, hosts: &HostPatterns) -> Vec<Advice> {
        let warning = |host| format!("no route names the host {host}: check its spelling");
        self.unknown(hosts)
            .map(|host| (key.to_owned(), warning(host)))
            .collect()
    }
}
