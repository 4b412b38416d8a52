//! The routes by host, with their states and their callers.

use std::{collections::BTreeMap, sync::Arc};

use catena_app::auth::Requirement;
use catena_middleware::{
    Result,
    path::{HostPatterns, PathPattern},
};
use futures_util::{StreamExt, stream};
use http::{Method, Request, header};

use super::{RouteState, Survey, explain_access, setup::BuiltIn};
use crate::routing::{RouteRow, RouteSettings, decision::Sender};

/// Stands for any segment that no rule names.
const UNNAMED: &str = "~any~";

/// The methods that are tried for a route that names none.
const USUAL_METHODS: [Method; 5] = [
    Method::GET,
    Method::POST,
    Method::PUT,
    Method::PATCH,
    Method::DELETE,
];

/// How many routes look up their services at a time.
const LOOKUPS_MAX: usize = 32;

/// A route on one of its hosts.
#[derive(Clone, Debug)]
pub struct ListedRoute {
    /// The pattern of the host, or `*`.
    pub host: String,
    /// Whether no document configures it.
    pub is_built_in: bool,
    /// A row for each of its targets.
    pub rows: Vec<RouteRow>,
    /// What it does at the moment.
    pub summary: RouteSummary,
}

/// What a route does on one host.
#[derive(Clone, Debug)]
pub struct RouteSummary {
    /// Whether it can serve.
    pub state: RouteState,
    /// Who may call it, such as `anyone` or `from 10.0.0.0/8 + any valid token`.
    pub callers: String,
}

impl Survey {
    /// All routes: the configured ones by host, then those for all hosts, then the built-in ones.
    pub async fn list(&self) -> Vec<ListedRoute> {
        let mut by_host = BTreeMap::<_, Vec<_>>::new();
        for route in &self.tables.routes.routes {
            let hosts = &route.conditions.hosts;
            for host in hosts.iter().chain(hosts.is_empty().then_some("*")) {
                by_host.entry((host == "*", host)).or_default().push(route);
            }
        }

        let mut configured = Vec::new();
        for ((_, host), routes) in by_host {
            configured.extend(
                routes
                    .into_iter()
                    .map(|route| self.list_configured(route, host)),
            );
        }
        let mut listed: Vec<_> = stream::iter(configured)
            .buffered(LOOKUPS_MAX)
            .collect()
            .await;

        for route in &self.setup.built_in {
            listed.push(self.list_built_in(route).await);
        }
        listed
    }

    /// The summary of the route at a position of the document, on one of its hosts or on `*`. `None` if
    /// that route has another path.
    pub async fn summarize(&self, position: usize, path: &str, host: &str) -> Option<RouteSummary> {
        let routes = &self.tables.routes.routes;
        let route = &routes[routes
            .binary_search_by_key(&position, |route| route.position)
            .ok()?];
        if route.path != PathPattern::parse(path.trim())? {
            return None;
        }
        Some(self.list_configured(route, host).await.summary)
    }

    /// The hosts whose sites are in maintenance; `*` stands for all that no other site names.
    pub fn closed_sites(&self) -> Vec<String> {
        let closed = self.tables.web.sites.iter().filter(|site| site.maintenance);
        let name = |hosts: &HostPatterns| {
            if hosts.is_empty() {
                "*".to_owned()
            } else {
                hosts.to_string()
            }
        };
        closed.map(|site| name(&site.hosts)).collect()
    }

    pub(super) async fn list_configured(
        &self,
        route: &Arc<RouteSettings>,
        host: &str,
    ) -> ListedRoute {
        let methods = match &route.conditions.methods[..] {
            [] if route.folder().is_some() => &USUAL_METHODS[..1],
            [] => &USUAL_METHODS[..],
            named => named,
        };
        let requests = Vec::from_iter(
            methods
                .iter()
                .map(|method| example_for(route, method, host)),
        );

        let mut callers = by_method(&requests, |request| self.callers_of(route, request));
        if !route.is_block() && self.has_rules_inside(route, host) {
            callers += "; other rules for some paths";
        }

        let state = if self.decider.is_closed(&requests[0]) {
            RouteState::Maintenance
        } else {
            self.state_of_target(route).await
        };
        let rows = route.rows_on(host);
        ListedRoute {
            host: host.to_owned(),
            is_built_in: false,
            rows,
            summary: RouteSummary { state, callers },
        }
    }

    pub(super) async fn list_built_in(&self, route: &BuiltIn) -> ListedRoute {
        let method = route.row.methods.parse().unwrap_or_default();
        let request = example(&method, "*", &route.row.path.replace(['{', '}', '*'], "~"));

        let decision = self
            .decider
            .decide(self.gateway(), Sender::Client, &request);
        let state = if decision.check_maintenance(&request).is_err() {
            RouteState::Maintenance
        } else {
            self.state_of_built_in(route.service).await
        };

        let token = self.requirement(request, None, route.grpc_method.as_deref());
        ListedRoute {
            host: "*".to_owned(),
            is_built_in: true,
            rows: vec![route.row.clone()],
            summary: RouteSummary {
                state,
                callers: join_demands(Vec::new(), token),
            },
        }
    }

    /// What the access rules demand; `None` without authentication.
    pub(super) fn requirement(
        &self,
        request: Request<()>,
        route: Option<&RouteSettings>,
        grpc_method: Option<&str>,
    ) -> Result<Option<Requirement>> {
        let explain =
            |auth| explain_access(request, route, grpc_method, auth, &self.setup.services);
        self.setup.auth.as_ref().map(explain).transpose()
    }

    fn callers_of(&self, route: &Arc<RouteSettings>, request: &Request<()>) -> String {
        let holding = self
            .decider
            .restrictions_for(route, request)
            .unwrap_or_default();
        let lacks_login = |other: &RouteSettings| {
            other
                .auth_request()
                .is_some_and(|needed| Some(needed) != route.auth_request())
        };
        if holding
            .iter()
            .any(|other| other.is_block() || lacks_login(other))
        {
            return "nobody".to_owned();
        }

        let mut demands =
            Vec::from_iter(holding.iter().filter_map(|other| other.networks.describe()));
        demands.dedup();
        demands.extend(
            route
                .auth_request()
                .map(|request| format!("approval by {}", request.service())),
        );
        join_demands(
            demands,
            self.requirement(request.clone(), Some(route), None),
        )
    }

    /// Whether an access rule is for only some paths of a route.
    fn has_rules_inside(&self, route: &RouteSettings, host: &str) -> bool {
        let host = example_host(host);
        let mut rules = self
            .setup
            .auth
            .iter()
            .flat_map(|auth| auth.access_rules().scopes());
        rules.any(|rule| {
            rule.hosts.rank(&host).is_some()
                && route.path.covers(rule.path)
                && !rule.path.covers(&route.path)
        })
    }
}

fn join_demands(mut demands: Vec<String>, token: Result<Option<Requirement>>) -> String {
    match token {
        Ok(token) => demands.extend(
            token
                .filter(|token| token.needs_token)
                .map(|token| token.summary()),
        ),
        Err(_refusal) => return "nobody".to_owned(),
    }
    if demands.is_empty() {
        return "anyone".to_owned();
    }
    demands.join(" + ")
}

/// One text if it is the same for all requests, and otherwise a text such as `GET: anyone; POST,PUT: …`.
fn by_method(requests: &[Request<()>], describe: impl Fn(&Request<()>) -> String) -> String {
    let mut groups: Vec<(Vec<&str>, String)> = Vec::new();
    for request in requests {
        let (method, text) = (request.method().as_str(), describe(request));
        match groups.iter_mut().find(|(_, known)| *known == text) {
            Some((methods, _)) => methods.push(method),
            None => groups.push((vec![method], text)),
        }
    }

    if let [(_, text)] = &groups[..] {
        return text.clone();
    }
    let parts = groups
        .iter()
        .map(|(methods, text)| format!("{}: {text}", methods.join(",")));
    Vec::from_iter(parts).join("; ")
}

fn example_host(pattern: &str) -> String {
    match pattern {
        "*" => String::new(),
        pattern => pattern.replace('*', UNNAMED),
    }
}

fn example(method: &Method, host: &str, path: &str) -> Request<()> {
    let mut request = Request::new(());
    *request.method_mut() = method.clone();
    *request.uri_mut() = path.replace(' ', "%20").parse().unwrap_or_default();
    if let Ok(host) = example_host(host).parse() {
        request.headers_mut().insert(header::HOST, host);
    }
    request
}

/// A request that meets the conditions of a route.
fn example_for(route: &RouteSettings, method: &Method, host: &str) -> Request<()> {
    let mut request = example(method, host, &route.path.example(UNNAMED));
    let cookies = route.conditions.cookies.iter();
    let cookies = cookies.map(|(name, value)| (header::COOKIE, format!("{name}={value}")));
    for (name, value) in route.conditions.headers.iter().cloned().chain(cookies) {
        if let Ok(value) = value.parse() {
            request.headers_mut().append(name, value);
        }
    }
    request
}
