//! [`Explanation`]: what a gateway would do with one request.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use axum::body::Body;
use catena_app::auth::Requirement;
use catena_middleware::{
    Error,
    admit::target,
    client_address::known_client,
    observe::Peer,
    path::{FileAlias, holes::ListedRule, host},
};
use http::{Method, Request, StatusCode, header};

use super::{ListedRoute, RouteState, Survey, access::explain_admin_access, setup::BuiltIn};
use crate::{
    endpoints::{RESERVED_PATHS, admin_endpoints, matches},
    routing::{
        RouteSettings,
        decision::{Choice, Sender},
        reply::Reply,
        settings::Target,
    },
};

/// The way of one request through the steps of a gateway.
#[derive(Debug)]
pub struct Explanation {
    /// The route that gets it.
    pub route: Option<ListedRoute>,
    /// Each restriction, rule and policy that applies, in the order of the steps.
    pub findings: Vec<Finding>,
    /// What the access rules demand, and why; `None` without authentication.
    pub token: Option<Requirement>,
    /// The result.
    pub outcome: Outcome,
    /// What the result depends on, but cannot be known outside a gateway.
    pub unknowns: Vec<String>,
}

/// Something that applies to a request.
#[derive(Debug)]
pub struct Finding {
    /// The name of the step.
    pub step: &'static str,
    /// What applies.
    pub text: String,
}

/// The result of a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The gateway answers with this error status.
    Refused {
        /// The status.
        status: u16,
        /// The reason, and its cause.
        text: String,
    },
    /// The route cannot serve, for this cause. The status depends on the gateway.
    Fails(String),
    /// The request reaches its target.
    Served(String),
}

impl Outcome {
    fn refused(status: u16, text: impl Into<String>) -> Self {
        let text = text.into();
        Self::Refused { status, text }
    }

    fn of(error: &Error) -> Self {
        let cause = std::error::Error::source(error).map(ToString::to_string);
        let text = cause.unwrap_or_else(|| error.message().to_owned());
        Self::refused(error.code(), format!("{}: {text}", error.reason()))
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Refused { status, text } => write!(f, "{status} {text}"),
            Self::Fails(cause) => write!(f, "an error: {cause}"),
            Self::Served(text) => f.write_str(text),
        }
    }
}

/// The request that a user describes. `target` is a path or a URL, and each header is `NAME: VALUE`.
/// The error says what is wrong.
pub fn describe_request(
    method: &str,
    target: &str,
    host: Option<&str>,
    headers: &[&str],
    client: Option<IpAddr>,
) -> Result<Request<()>, String> {
    let target = target.trim();
    let first_part = target.split(['/', '?']).next().unwrap_or_default();
    let target = if target.starts_with('/') || target.contains("://") && first_part.ends_with(':') {
        target.to_owned()
    } else if first_part.contains(['.', ':']) || first_part == "localhost" {
        // Browsers show a URL without its scheme.
        format!("https://{target}")
    } else {
        format!("/{target}")
    };

    let method = method.trim().to_ascii_uppercase();
    let mut request = Request::builder().method(method.as_str()).uri(target);
    if let Some(host) = host {
        request = request.header(header::HOST, host.trim());
    }
    for header in headers {
        let (name, value) = header
            .split_once(':')
            .ok_or_else(|| format!("the header {header:?} has no colon after its name"))?;
        request = request.header(name.trim(), value.trim());
    }
    if let Some(client) = client {
        request = request.extension(Peer(SocketAddr::new(client, 0)));
    }
    request
        .body(())
        .map_err(|error| format!("this is not a valid request: {error}"))
}

impl Survey {
    /// Explains a request. If it has no address, its client is assumed to have an allowed one.
    pub async fn explain(&self, mut request: Request<()>) -> Explanation {
        let mut explanation = Explanation {
            route: None,
            findings: Vec::new(),
            token: None,
            outcome: Outcome::Served(String::new()),
            unknowns: Vec::new(),
        };
        if host(&request).is_none() && !self.tables.routes.hosts().is_empty() {
            explanation
                .unknowns
                .push("the host: other routes and rules apply to some hosts".to_owned());
        }

        let sender = match known_client(request.extensions()) {
            Some(_) => Sender::Client,
            None => Sender::AnyAllowedClient,
        };
        let mut decision = self.decider.decide(self.gateway(), sender, &request);
        let chosen = decision.route();
        let mut verdict = decision.check_restrictions(&mut request);
        if !RESERVED_PATHS.contains(&request.uri().path()) {
            let maintenance = decision.check_maintenance(&request);
            if maintenance.is_err() {
                explanation.add(
                    "maintenance",
                    "the site is closed, except for `maintenance-exempt`",
                );
            }
            verdict = verdict.and(maintenance);
        }
        let admit = if chosen.is_some_and(|route| route.rules().is_forwarded) {
            target::admit_forwarded
        } else {
            target::admit
        };
        verdict = verdict.and(admit(&request.clone().map(|()| Body::empty())));

        if let Some(route) = chosen {
            self.add_restrictions(route, &request, &mut explanation);
        }
        explanation
            .findings
            .sort_by_key(|finding| finding.step == "maintenance");

        // A block may have taken the place of the chosen route.
        explanation.outcome = match (decision.route(), &decision.choice) {
            (Some(route), _) => self.follow_route(route, &request, &mut explanation).await,
            (None, Choice::Methods(_, methods)) => other_methods(request.method(), methods),
            (None, _) => self.follow_built_in(&request, &mut explanation).await,
        };
        if let Err(error) = verdict {
            explanation.outcome = Outcome::of(&error);
        }
        explanation
    }

    fn add_restrictions(
        &self,
        route: &Arc<RouteSettings>,
        request: &Request<()>,
        explanation: &mut Explanation,
    ) {
        for holding in self
            .decider
            .restrictions_for(route, request)
            .unwrap_or_default()
        {
            let path = holding.conditions.hosts.qualify(holding.path.as_str());
            let name = format!("{} for {path}", holding.place);

            if holding.is_block() {
                explanation.add("restrictions", format!("{name} refuses everyone"));
            }
            if let Some(networks) = holding.networks.describe() {
                explanation.add(
                    "restrictions",
                    format!("{name} refuses some addresses: it is open {networks}"),
                );
                if known_client(request.extensions()).is_none() {
                    explanation
                        .cannot_know("the client's address: the result is for an allowed one");
                }
            }
            if let Some(asked) = holding.auth_request() {
                let text = format!(
                    "{name} needs the consent of its auth-request, {}",
                    asked.service()
                );
                explanation.add("restrictions", text);
            }
        }

        if route.folder().is_some() && FileAlias::of(request).is_empty() {
            explanation.cannot_know("whether the file exists, and the restrictions of its other paths: only a gateway has its folder");
        }
    }

    async fn follow_route(
        &self,
        route: &Arc<RouteSettings>,
        request: &Request<()>,
        explanation: &mut Explanation,
    ) -> Outcome {
        let hosts = &route.conditions.hosts;
        let host = host(request).filter(|_| !hosts.is_empty());
        let mut listed = self
            .list_configured(route, host.as_deref().unwrap_or("*"))
            .await;
        if self.decider.is_closed(request) {
            listed.summary.state = RouteState::Maintenance;
        }
        let rows = listed.rows.iter().filter(|row| row.weight != "copy");
        let targets = Vec::from_iter(rows.map(|row| row.target.as_str())).join(" or ");
        explanation.route = Some(listed);

        let mut request = request.clone();
        request.extensions_mut().insert(route.rules());
        let mut conditions = match self.add_rules(&request, Some(route), None, explanation) {
            Ok(conditions) => conditions,
            Err(error) => return Outcome::of(&error),
        };
        if let Some(asked) = route.auth_request() {
            conditions.push(format!("{} approves the request", asked.service()));
            explanation.cannot_know("the answer of the service in auth-request");
        }
        if matches!(route.target, Target::Url(_)) {
            explanation.cannot_know("whether the servers of the `url` answer");
        }

        match &route.target {
            Target::Reply(Reply::Text(status, _)) if !status.is_success() => {
                Outcome::refused(status.as_u16(), format!("from {}", route.place))
            }
            Target::Folder(_) if ![Method::GET, Method::HEAD].contains(request.method()) => {
                for condition in &conditions {
                    explanation.cannot_know(format!(
                        "whether {condition}: if not, it is refused with another status"
                    ));
                }
                other_methods(request.method(), &[Method::GET])
            }
            _ => outcome(
                self.state_of_target(route).await,
                &targets,
                &conditions,
                explanation,
            ),
        }
    }

    async fn follow_built_in(
        &self,
        request: &Request<()>,
        explanation: &mut Explanation,
    ) -> Outcome {
        let (method, path) = (request.method(), request.uri().path());
        let at_path = Vec::from_iter(
            self.setup
                .built_in
                .iter()
                .filter(|route| matches(&route.row.path, path)),
        );
        let accepts = |route: &&&BuiltIn| {
            let accepted = route.row.methods.as_str();
            accepted == "*" || method == accepted || (accepted == "GET" && method == Method::HEAD)
        };
        let Some(route) = at_path.iter().find(accepts) else {
            let methods = at_path
                .iter()
                .filter_map(|route| route.row.methods.parse().ok());
            return match Vec::from_iter(methods) {
                methods if methods.is_empty() => self.not_found(request, explanation),
                methods => other_methods(method, &methods),
            };
        };

        explanation.route = Some(self.list_built_in(route).await);
        if !route.row.conditions.is_empty() {
            explanation.cannot_know(format!(
                "whether the gateways have {}",
                route.row.conditions
            ));
        }
        match self.add_rules(request, None, route.grpc_method.as_deref(), explanation) {
            Ok(conditions) => {
                let state = self.state_of_built_in(route.service).await;
                outcome(
                    state,
                    route.service.unwrap_or("the gateway"),
                    &conditions,
                    explanation,
                )
            }
            Err(error) => Outcome::of(&error),
        }
    }

    /// The outcome of a request without a route on the public port.
    fn not_found(&self, request: &Request<()>, explanation: &mut Explanation) -> Outcome {
        let path = request.uri().path();
        if !admin_endpoints().any(|route| matches(route.path, path)) {
            return Outcome::refused(404, "ROUTE_NOT_FOUND");
        }

        let auth = self.setup.auth.as_ref();
        if let Some(Ok(token)) = auth.map(|auth| explain_admin_access(request, auth)) {
            explanation.add("admin port", format!("open to {token}"));
        }
        Outcome::refused(404, "ROUTE_NOT_FOUND: only the admin port serves this path")
    }

    /// Adds the access rules and the policies. Returns the conditions under which they let a request pass.
    fn add_rules(
        &self,
        request: &Request<()>,
        route: Option<&RouteSettings>,
        grpc_method: Option<&str>,
        explanation: &mut Explanation,
    ) -> Result<Vec<String>, Error> {
        let mut conditions = Vec::new();
        explanation.token = self.requirement(request.clone(), route, grpc_method)?;
        if let Some(token) = explanation.token.as_ref().filter(|token| token.needs_token) {
            conditions.push(format!("the request has {}", token.summary()));
        }

        if RESERVED_PATHS.contains(&request.uri().path()) {
            return Ok(conditions);
        }
        for policy in self.policies.find(request)? {
            let limits = Vec::from_iter(policy.limits.iter().map(|limit| limit.rate.to_string()));
            if !limits.is_empty() {
                let text = format!(
                    "{} for {} allows {}",
                    policy.name(),
                    policy.label(),
                    limits.join(" and ")
                );
                explanation.add("rate limits", text);
                explanation.cannot_know("how much of the rate limits is used");
            }

            let open_limits: Vec<_> = policy
                .open_limits()
                .iter()
                .map(ToString::to_string)
                .collect();
            if !open_limits.is_empty() {
                let text = format!(
                    "{} for {} limits the open responses to {}",
                    policy.name(),
                    policy.label(),
                    open_limits.join(" and ")
                );
                explanation.add("overload", text);
                explanation.cannot_know("how many responses are open");
            }
        }
        Ok(conditions)
    }
}

impl Explanation {
    fn add(&mut self, step: &'static str, text: impl Into<String>) {
        let text = text.into();
        self.findings.push(Finding { step, text });
    }

    fn cannot_know(&mut self, text: impl Into<String>) {
        let text = text.into();
        if !self.unknowns.contains(&text) {
            self.unknowns.push(text);
        }
    }
}

fn other_methods(method: &Method, allowed: &[Method]) -> Outcome {
    let allowed = Vec::from_iter(allowed.iter().map(Method::as_str)).join(", ");
    if method == Method::OPTIONS {
        return Outcome::Served(format!(
            "the gateway answers that this path accepts {allowed}"
        ));
    }
    let status = StatusCode::METHOD_NOT_ALLOWED.as_u16();
    Outcome::refused(
        status,
        format!("METHOD_NOT_ALLOWED: this path accepts {allowed}"),
    )
}

/// The outcome of a request that no restriction refuses.
fn outcome(
    state: RouteState,
    target: &str,
    conditions: &[String],
    explanation: &mut Explanation,
) -> Outcome {
    match state {
        RouteState::NoInstance(cause) => return Outcome::refused(503, format!("because {cause}")),
        RouteState::MissingFolder(cause) => return Outcome::Fails(cause),
        RouteState::Unknown(cause) => explanation.cannot_know(cause),
        RouteState::Serving | RouteState::Maintenance => {}
    }
    if conditions.is_empty() {
        return Outcome::Served(format!("served by {target}"));
    }
    Outcome::Served(format!(
        "served by {target}, if {}",
        conditions.join(", and ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_lack_its_slash() {
        for (path, expected) in [
            ("users", "/users"),
            ("/users", "/users"),
            ("users/7?to=http://a/", "/users/7?to=http://a/"),
            ("http://localhost/users", "http://localhost/users"),
        ] {
            let request = describe_request("get", path, None, &[], None).unwrap();
            assert_eq!(request.uri(), expected);
        }
    }
}
