//! [`Requirement`]: what the access rules demand of a request.

use catena_middleware::{Error, Result, chain::RouteRules, path::Spelling, protocol::is_websocket};
use http::{Method, Request};

use super::{Access, AccessRules};
use crate::{AuthSettings, Identity, SCOPE_MISSING};

/// The token that a request needs. It must satisfy the rules for all spellings of the request, and for
/// all paths of its operation.
#[derive(Debug, Default)]
pub(crate) struct Requirement {
    pub(crate) needs_token: bool,
    /// The token needs one scope of each list.
    scopes: Vec<Vec<String>>,
}

/// The rules for one request.
struct Rules<'a> {
    settings: Option<&'a AuthSettings>,
    own: &'a AccessRules,
    common: &'a AccessRules,
    has_configured_route: bool,
    /// Whether the path has a handler that checks tokens itself.
    is_checked_by_handler: bool,
}

impl Requirement {
    /// Finds the requirement for a request. If the settings have no rule for it, the rules in `own`
    /// apply, then those in `common`. Fails if the request has too many spellings.
    pub(crate) fn of<B>(
        request: &Request<B>,
        settings: Option<&AuthSettings>,
        own: &AccessRules,
        common: &AccessRules,
    ) -> Result<Self> {
        let rules = Rules {
            settings,
            own,
            common,
            has_configured_route: request.extensions().get::<RouteRules>().is_some(),
            is_checked_by_handler: own.is_checked_by_handler(request.uri().path()),
        };
        // The rules in `common` that have capitals are public, so they demand nothing.
        let has_capitals =
            own.has_capitals() || settings.is_some_and(|settings| settings.access.has_capitals());
        let mut requirement = Self::default();
        let others = Spelling::others(request, has_capitals)?;
        for spelling in [&Spelling::of(request)].into_iter().chain(&others) {
            rules.for_spelling(spelling, |access| match access {
                Access::Public => {}
                Access::PublicPage => requirement.needs_token |= is_websocket(request.headers()),
                Access::Token { scopes } => requirement.add(scopes),
            });
        }
        rules.for_operation(request, &mut requirement);
        Ok(requirement)
    }

    /// What the rule in the settings for a gRPC method demands. A catch-all is no rule for the method.
    pub(crate) fn of_grpc_method(path: &str, settings: Option<&AuthSettings>) -> Self {
        let mut requirement = Self::default();
        let rule = settings.and_then(|it| it.access.find_specific(&Method::POST, path));
        if let Some(Access::Token { scopes }) = rule {
            requirement.add(scopes);
        }
        requirement
    }

    /// Requires a token with one of these scopes, or any token if the list is empty.
    fn add(&mut self, scopes: &[String]) {
        self.needs_token = true;
        if !scopes.is_empty() && !self.scopes.iter().any(|known| known == scopes) {
            self.scopes.push(scopes.to_vec());
        }
    }

    /// Fails if a token lacks a scope.
    pub(crate) fn check(&self, identity: &Identity) -> Result<()> {
        let is_met = |scopes: &[String]| scopes.iter().any(|scope| identity.has_scope(scope));
        match self.scopes.iter().find(|scopes| !is_met(scopes)) {
            Some(scopes) => Err(Error::of(&SCOPE_MISSING).with_metadata("scope", scopes.join(" "))),
            None => Ok(()),
        }
    }
}

impl Rules<'_> {
    /// Calls `demand` with the rules for a spelling. There are several only if their paths differ in
    /// letter case alone.
    fn for_spelling(&self, spelling: &Spelling<'_>, mut demand: impl FnMut(&Access)) {
        // A configured route can have the path of a public page, but it leads to another service. So
        // the rules that make these pages public do not apply to it.
        let allows_public = !self.has_configured_route;
        let configured = self.settings.map(|settings| (&settings.access, true));
        let defaults = [(self.own, allows_public), (self.common, allows_public)];
        let has_defaults = self.has_configured_route || !self.is_checked_by_handler;
        let defaults = defaults.into_iter().filter(|_| has_defaults);
        for (rules, allows_public) in configured.into_iter().chain(defaults) {
            let found = rules.find_all(spelling);
            let found = found.filter(|rule| allows_public || matches!(rule, Access::Token { .. }));
            let mut found = found.peekable();
            if found.peek().is_some() {
                return found.for_each(demand);
            }
        }
        if has_defaults {
            demand(&Access::Token { scopes: Vec::new() });
        }
    }

    /// Adds the rules in the settings for the other paths of the request's operation. They only add
    /// demands: a public rule opens no path other than its own.
    fn for_operation<B>(&self, request: &Request<B>, requirement: &mut Requirement) {
        let mut operations = self.own.operations().iter();
        let found = operations.find_map(|operation| {
            let sent = operation.find(request, self.has_configured_route)?;
            Some((operation, sent))
        });
        let (Some((operation, sent)), Some(settings)) = (found, self.settings) else {
            return;
        };
        let find = |method: &Method, path: &str| settings.access.find_specific(method, path);
        // The path of the request can have a rule of its own, such as `/users/7`.
        let own_rule = find(sent.0, request.uri().path());
        let others = operation.requests().filter(|other| *other != sent);
        let others = others.filter_map(|(method, path)| find(method, path));
        let mut has_rule = own_rule.is_some();
        for access in own_rule.into_iter().chain(others) {
            if let Access::Token { scopes } = access {
                requirement.add(scopes);
                has_rule = true;
            }
        }
        if !has_rule && operation.manages_users && !settings.user_managers.is_empty() {
            requirement.add(&settings.user_managers);
        }
    }
}
