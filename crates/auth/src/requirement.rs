//! [`Requirement`]: what the access rules demand of a request.
//!
//! The rules are in three layers: the settings, the defaults of the program, and those of all programs.
//! The first layer with a rule for the request decides. Two kinds of rules only add their demand, and
//! leave the decision to the next rule: a rule that is not understood, and a [broad](is_broad)
//! rule that matches one of Catena's own endpoints. So do the rules in the settings that the deciding rule
//! overlaps only in part, and those for other paths of the same file.

use std::{
    fmt::{self, Display},
    sync::Arc,
};

use catena_middleware::{
    Error, Result,
    chain::RouteRules,
    path::{FileAlias, Spelling},
    protocol::is_websocket,
};
use http::{Method, Request};

use crate::{
    AuthSettings, Identity, SCOPE_MISSING,
    access::{Access, AccessRules, Operation, RequestHosts, Rule, is_broad},
};

/// The token that a request needs. It must satisfy the rules for all spellings of the request, and for
/// all paths of its operation.
#[derive(Debug, Default)]
pub struct Requirement {
    /// Whether a request without a token is refused.
    pub needs_token: bool,
    /// The token needs one scope of each list.
    scopes: Vec<Vec<String>>,
    /// A line for each rule that applies; `None` unless they are shown.
    reasons: Option<Vec<String>>,
}

/// The extension of a request whose [`RouteRules`] are those of a built-in service's route, and not of a
/// configured route.
#[derive(Clone, Copy, Debug)]
pub struct BuiltInRoute;

/// The extension of a request whose route reads the token, so that no public rule can open it.
#[derive(Clone, Copy, Debug)]
pub struct RouteReadsToken;

/// The extension of a request to which no rule applies, such as the challenge of a CA.
#[derive(Clone, Copy, Debug)]
pub struct PublicChallenge;

/// The extension of a request with the settings that were published together with its route.
///
/// A gateway gets its routes and its [`Authenticator`](crate::Authenticator)'s settings at slightly
/// different times. A request must satisfy both versions, so no route is ever served without its rules.
#[derive(Clone, Debug)]
pub struct SettingsOfRoute(pub Arc<AuthSettings>);

impl SettingsOfRoute {
    pub(crate) fn of<B>(request: &Request<B>) -> Option<&AuthSettings> {
        request.extensions().get().map(|Self(settings)| &**settings)
    }
}

/// The rules for one request.
struct Rules<'a, B> {
    request: &'a Request<B>,
    settings: Option<&'a AuthSettings>,
    own: &'a AccessRules,
    common: &'a AccessRules,
    has_configured_route: bool,
}

impl Requirement {
    /// An empty requirement that also displays the rules that are added to it.
    pub fn with_reasons() -> Self {
        Self {
            reasons: Some(Vec::new()),
            ..Self::default()
        }
    }

    /// Adds the rules for a request. If the settings have no rule for it, the rules in `own`
    /// apply, then those in `common`. Fails if the request has too many spellings.
    pub fn add_request<B>(
        &mut self,
        request: &Request<B>,
        settings: Option<&AuthSettings>,
        own: &AccessRules,
        common: &AccessRules,
    ) -> Result<()> {
        if request.extensions().get::<PublicChallenge>().is_some() {
            return Ok(());
        }
        if request.extensions().get::<RouteReadsToken>().is_some() {
            self.add(&[], &"`from-token` of the route");
        }

        let rules = Rules {
            request,
            settings,
            own,
            common,
            has_configured_route: request.extensions().get::<RouteRules>().is_some(),
        };

        // The rules in `common` that have capitals are public, so they demand nothing.
        let has_capitals =
            own.has_capitals() || settings.is_some_and(|settings| settings.access.has_capitals());
        let others = Spelling::others(request, has_capitals)?;
        let hosts = settings.map(|settings| settings.access.hosts_of(request));
        for host in hosts.unwrap_or_default().iter() {
            for spelling in [&Spelling::of(request)].into_iter().chain(&others) {
                rules.for_spelling(spelling, host, self);
            }
            rules.for_operation(host, self);
            rules.for_file(host, self);
        }
        Ok(())
    }

    /// Adds the rule in the settings for a gRPC method that a request calls. A catch-all is no rule for
    /// the method. A [managed](Operation::managed) method of `operations` has the same demands as at its service.
    pub fn add_grpc_method<B>(
        &mut self,
        path: &str,
        request: &Request<B>,
        settings: Option<&AuthSettings>,
        operations: &[Operation],
    ) {
        let Some(settings) = settings else {
            return;
        };
        let managed = operations
            .iter()
            .find(|operation| operation.is_managed(path));
        for host in settings.access.hosts_of(request).iter() {
            if let Some(operation) = managed {
                self.add_operation(operation, (&Method::POST, path), path, host, settings);
                continue;
            }
            for rule in settings.access.find_specific(&Method::POST, path, host) {
                self.add_demand_of(rule);
            }
        }
    }

    /// Adds the rules in the settings for all paths of an operation. They only add demands: a public
    /// rule opens no path other than its own. `sent` is the request of the operation that has `sent_path`.
    fn add_operation(
        &mut self,
        operation: &Operation,
        sent: (&Method, &str),
        sent_path: &str,
        host: &str,
        settings: &AuthSettings,
    ) {
        let mut needs_manager = operation.is_managed(sent.1);
        for (method, pattern) in operation.requests() {
            // The path of the request can have a rule of its own, such as `/users/7`.
            let is_sent = (method, pattern) == sent;
            let path = if is_sent { sent_path } else { pattern };

            for rule in settings.access.find_specific(method, path, host) {
                self.add_demand_of(rule);
                // Only other scopes replace the setting, so no rule gives users to a token without a scope.
                if rule.has_scopes() && rule.names_endpoint() && operation.is_managed(pattern) {
                    needs_manager = false;
                }
            }
        }

        if needs_manager {
            self.add(&settings.user_managers, &"the setting auth.manage-users");
        }
    }

    /// What the settings demand at an own endpoint whose handler checks tokens itself, and whether they
    /// replace the default of that handler.
    pub(crate) fn of_handler(
        access: &AccessRules,
        spelling: &Spelling<'_>,
        hosts: &RequestHosts,
    ) -> (Self, bool) {
        let (mut requirement, mut replaces_default) = (Self::default(), true);
        for host in hosts.iter() {
            let mut is_named = false;
            for rule in access.find_all(spelling, host) {
                requirement.add_demand_of(rule);
                is_named |= rule.names_endpoint();
            }
            for rule in access.find_overlapping(spelling, host) {
                requirement.add_demand_of(rule);
            }
            replaces_default &= is_named;
        }
        (requirement, replaces_default)
    }

    /// Requires a token with one of these scopes, or any token if the list is empty.
    pub fn add(&mut self, scopes: &[String], source: &dyn Display) {
        self.needs_token = true;
        if !scopes.is_empty() && !self.scopes.iter().any(|known| known == scopes) {
            self.scopes.push(scopes.to_vec());
        }
        self.explain(|| match scopes {
            [] => format!("{source} requires a valid token"),
            scopes => format!("{source} requires {}", one_of(scopes)),
        });
    }

    fn add_demand_of(&mut self, rule: &Rule) {
        if let Access::Token { scopes } = &rule.access {
            self.add(scopes, rule);
        }
    }

    /// Adds a line to the reasons, if they are shown.
    pub fn explain(&mut self, reason: impl FnOnce() -> String) {
        if let Some(reasons) = &mut self.reasons {
            let reason = reason();
            if !reasons.contains(&reason) {
                reasons.push(reason);
            }
        }
    }

    /// Who may send the request, without the reasons.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        let scopes: Vec<_> = self.scopes.iter().map(|scopes| one_of(scopes)).collect();
        match (self.needs_token, scopes.is_empty()) {
            (false, _) => "anyone, without a token".to_owned(),
            (true, true) => "any valid token".to_owned(),
            (true, false) => format!("a token with {}", scopes.join(", and ")),
        }
    }

    /// Fails if a token lacks a scope.
    pub fn check(&self, identity: &Identity) -> Result<()> {
        let is_met = |scopes: &[String]| scopes.iter().any(|scope| identity.has_scope(scope));
        match self.scopes.iter().find(|scopes| !is_met(scopes)) {
            Some(scopes) => Err(Error::of(&SCOPE_MISSING).with_metadata("scope", scopes.join(" "))),
            None => Ok(()),
        }
    }
}

fn one_of(scopes: &[String]) -> String {
    format!("the scope {}", scopes.join(" or "))
}

/// Who may send the request, and an indented line for each reason.
impl Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary())?;
        let mut reasons = self.reasons.iter().flatten();
        reasons.try_for_each(|reason| write!(f, "\n  {reason}"))
    }
}

impl<B> Rules<'_, B> {
    fn for_spelling(&self, spelling: &Spelling<'_>, host: &str, requirement: &mut Requirement) {
        if let Some(settings) = self.settings {
            let applies = |rule: &&Rule| !is_broad(&rule.path) || !self.takes_no_token();
            let rules = settings.access.find_all(spelling, host).filter(applies);
            let is_decided = self.apply(rules, Self::is_own_endpoint, requirement);

            let overlapping = settings.access.find_overlapping(spelling, host);
            for rule in overlapping.into_iter().filter(applies) {
                requirement.add_demand_of(rule);
            }
            if is_decided {
                return;
            }
        }
        if self.own.is_checked_by_handler(self.request.uri().path()) {
            return;
        }

        // A configured route can have the path of a public page, but it leads to another service. So
        // the rules that make these pages public do not apply to it.
        let applies = |rule: &&Rule| {
            !self.has_configured_route || matches!(rule.access, Access::Token { .. })
        };
        for defaults in [self.own, self.common] {
            let rules = defaults.find_all(spelling, host).filter(applies);
            if self.apply(rules, Self::is_common_endpoint, requirement) {
                return;
            }
        }
        requirement.add(&[], &"the default");
    }

    /// Adds the rules in the settings for the other paths of the requested file.
    fn for_file(&self, host: &str, requirement: &mut Requirement) {
        let Some(settings) = self.settings else {
            return;
        };
        for alias in FileAlias::of(self.request) {
            let spelling = Spelling::new(self.request.method(), &alias.path);
            for rule in settings.access.find_overlapping(&spelling, host) {
                if alias.passes_on(&rule.path, self.request) {
                    requirement.add_demand_of(rule);
                }
            }
        }
    }

    /// Adds the rules of one layer, and returns whether one of them decides. A broad rule does not
    /// decide for a request that `is_protected`.
    fn apply<'r>(
        &self,
        rules: impl Iterator<Item = &'r Rule>,
        is_protected: fn(&Self) -> bool,
        requirement: &mut Requirement,
    ) -> bool {
        let mut is_decided = false;
        for rule in rules {
            requirement.add_demand_of(rule);
            if !rule.is_understood() {
                requirement.explain(|| format!("{rule} has a mistake, and allows nothing"));
            } else if !rule.names_endpoint() && is_protected(self) {
                requirement.explain(|| {
                    format!("{rule} does not name this endpoint of Catena, and cannot open it")
                });
            } else if self.own.is_scoped(self.request.uri().path()) && !rule.has_scopes() {
                requirement
                    .explain(|| format!("{rule} has no scopes, and cannot open this endpoint"));
            } else {
                is_decided = true;
                match rule.access {
                    Access::PublicPage if is_websocket(self.request.headers()) => {
                        requirement.add(&[], rule)
                    }
                    Access::Public | Access::PublicPage => {
                        requirement.explain(|| format!("{rule} makes it public"))
                    }
                    Access::Token { .. } => {}
                }
            }
        }
        is_decided
    }

    /// Whether the request is for an endpoint that every program has, such as `/metrics`.
    fn is_common_endpoint(&self) -> bool {
        let (method, path) = (self.request.method(), self.request.uri().path());
        !self.has_configured_route && self.common.find(method, path).is_some()
    }

    /// Whether the request is for an own endpoint whose clients have no token: logins, health checks,
    /// and the endpoints that check a cookie or a shared key. A broad rule would lock them all out.
    fn takes_no_token(&self) -> bool {
        let (method, path) = (self.request.method(), self.request.uri().path());
        let default = || (self.common.find(method, path)).or_else(|| self.own.find(method, path));
        !self.has_configured_route && default() == Some(&Access::Public) && self.is_own_endpoint()
    }

    /// Whether Catena itself or a built-in service answers the request.
    fn is_own_endpoint(&self) -> bool {
        let (request, has_route) = (self.request, self.has_configured_route);
        let mut operations = self.own.operations().iter();
        self.is_common_endpoint()
            || (!has_route
                && self
                    .own
                    .is_own_endpoint(request.method(), request.uri().path()))
            || request.extensions().get::<BuiltInRoute>().is_some()
            || operations.any(|operation| operation.find(request, has_route).is_some())
    }

    /// Adds the rules for the request's operation, if it is one.
    fn for_operation(&self, host: &str, requirement: &mut Requirement) {
        let mut operations = self.own.operations().iter();
        let found = operations.find_map(|operation| {
            let sent = operation.find(self.request, self.has_configured_route)?;
            Some((operation, sent))
        });
        if let (Some((operation, sent)), Some(settings)) = (found, self.settings) {
            let path = self.request.uri().path();
            requirement.add_operation(operation, sent, path, host, settings);
        }
    }
}
