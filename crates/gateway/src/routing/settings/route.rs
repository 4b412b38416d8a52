//! [`RouteSettings`]: the settings of one route.

use std::{sync::Arc, time::Duration};

use catena_middleware::{
    chain::RouteRules,
    gateway_request::ConfiguredRoute,
    path::{Inside, ListedRule, PathPattern, Role, RuleCheck, Scope, Segment},
};
use catena_registry::{Scheme, ServiceName};
use catena_transcode::CallRules;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use super::{
    AuthRequest, Conditions, Servers, Target, Template, auth_request::AuthRequestSetting,
    header_changes::HeaderChanges, networks::Networks, rewrite::Rewrite,
};
use crate::routing::{files::Folder, reply::Reply, shared_caches};

/// The settings of one route.
#[derive(Clone, Debug)]
pub struct RouteSettings {
    /// The index in the settings as they are written.
    pub(crate) position: usize,
    pub(in crate::routing) path: PathPattern,
    pub(in crate::routing) conditions: Conditions,
    pub(in crate::routing) networks: Networks,
    pub(super) auth_request: AuthRequestSetting,
    /// The verified headers that clients may send nevertheless.
    pub(in crate::routing) passed_headers: Vec<HeaderName>,
    pub(in crate::routing) target: Target,
    /// The protocol that the instances speak, whatever they have registered.
    pub(in crate::routing) protocol: Option<Scheme>,
    /// `None` if the route adds nothing to its gRPC calls.
    pub(in crate::routing) call_rules: Option<Arc<CallRules>>,
    pub(in crate::routing) request_headers: Option<HeaderChanges<Template>>,
    pub(super) response_headers: Option<HeaderChanges<HeaderValue>>,
    /// A service that gets a copy of each request.
    pub(in crate::routing) mirror: Option<ServiceName>,
    pub(in crate::routing) rewrite: Option<Rewrite>,
    /// The path in `url`, without a trailing slash. It is put before the path of each request.
    pub(in crate::routing) base_path: String,
    pub(in crate::routing) forwarding: Forwarding,
    pub(in crate::routing) timeout: Option<Duration>,
    pub(in crate::routing) body_bytes_max: Option<u64>,
    /// Whether only the writing region serves the route. It then has a `timeout`.
    pub(in crate::routing) is_single_writer: bool,
    /// Whether the settings say `single-writer: false`.
    pub(super) allows_all_writers: bool,
    pub(super) check: RuleCheck,
}

impl RouteSettings {
    /// The rules that the middleware applies to the requests of the route.
    pub(crate) fn rules(&self) -> RouteRules {
        RouteRules {
            timeout: self.timeout,
            body_bytes_max: self.body_bytes_max,
            is_for_host: !self.conditions.hosts.is_empty(),
            // Folders count too, because file systems can ignore letter case.
            is_forwarded: !matches!(self.target, Target::Grpc(_) | Target::Annotated(_)),
        }
    }

    /// Tells authentication if the route fills fields from the token.
    pub(crate) fn mark_token_use(&self, extensions: &mut http::Extensions) {
        if self
            .call_rules
            .as_ref()
            .is_some_and(|rules| !rules.claims.is_empty())
        {
            extensions.insert(catena_app::auth::RouteReadsToken);
        }
    }

    /// The method that `grpc` names, as `package.Service/Method`.
    pub(crate) fn grpc_method(&self) -> Option<&str> {
        match &self.target {
            Target::Grpc(grpc) => Some(&grpc.method),
            Target::Services(_)
            | Target::Url(_)
            | Target::Annotated(_)
            | Target::Folder(_)
            | Target::Reply(_) => None,
        }
    }

    /// Whether all regions would pass writes on through this route, without the author having said so.
    pub(super) fn writes_everywhere(&self) -> bool {
        let methods = &self.conditions.methods;
        !self.is_single_writer
            && !self.allows_all_writers
            && (methods.is_empty() || methods.iter().any(|method| !method.is_safe()))
    }

    /// Whether both routes serve the same upstream or folder.
    pub(crate) fn has_target_of(&self, other: &Self) -> bool {
        match (self.folder(), other.folder()) {
            (Some(own), Some(other)) => {
                own.path.starts_with(&other.path) || other.path.starts_with(&own.path)
            }
            _ => self.target.overlaps(&other.target),
        }
    }

    pub(in crate::routing) fn folder(&self) -> Option<&Folder> {
        match &self.target {
            Target::Folder(folder) => Some(folder),
            _ => None,
        }
    }

    pub(in crate::routing) fn auth_request(&self) -> Option<&AuthRequest> {
        match &self.auth_request {
            AuthRequestSetting::On(request) => Some(request),
            AuthRequestSetting::Absent | AuthRequestSetting::Off => None,
        }
    }

    /// The path that the upstream gets for the path of a request.
    pub(in crate::routing) fn upstream_path(&self, path: &str) -> String {
        let mut changed = match &self.rewrite {
            Some(rewrite) => rewrite.apply(&self.path.parameters(path)),
            None => path.to_owned(),
        };
        changed.insert_str(0, &self.base_path);
        changed
    }

    /// Converts a path of the upstream, with its query, to the path that clients use. `None` if the route
    /// does not lead to this path, or its rewrite cannot be undone.
    pub(in crate::routing) fn client_path(&self, path: &str) -> Option<String> {
        let path = path.strip_prefix(self.base_path.as_str())?;
        let path = match path.bytes().next() {
            Some(b'/') => path.to_owned(),
            None | Some(b'?' | b'#') => format!("/{path}"),
            Some(_) => return None,
        };
        match &self.rewrite {
            Some(rewrite) => rewrite.undo(&self.path, &path),
            None => Some(path),
        }
    }

    pub(in crate::routing) fn is_catch_all(&self) -> bool {
        matches!(self.path.segments(), [Segment::Rest(_)])
    }

    /// Whether it has a fixed 4xx status. A catch-all with 404 only says that no route is left.
    pub(crate) fn is_block(&self) -> bool {
        match self.target {
            Target::Reply(Reply::Text(StatusCode::NOT_FOUND, _)) => !self.is_catch_all(),
            Target::Reply(Reply::Text(status, _)) => status.is_client_error(),
            _ => false,
        }
    }

    /// Whether it refuses some or all clients.
    pub(in crate::routing) fn is_restriction(&self) -> bool {
        self.is_block() || !self.networks.admits(None) || self.auth_request().is_some()
    }

    /// Whether it can refuse a client that the other route serves.
    pub(super) fn is_stricter_than(&self, other: &Self) -> bool {
        let by_address = !self.networks.admits(None) && self.networks != other.networks;
        let by_service = self.auth_request().is_some() && self.auth_request != other.auth_request;
        (self.is_block() || by_address || by_service) && !other.is_block()
    }

    /// Whether this route takes requests for a host from a restricted route that covers its path.
    pub(super) fn escapes_on(&self, host: &str, restricted: &Self) -> bool {
        let (own, other) = (&self.conditions, &restricted.conditions);
        let precedence =
            |conditions: &Conditions| (!conditions.hosts.is_empty(), conditions.count());
        let restricted_rank = other.hosts.rank(host);
        !matches!(self.target, Target::Reply(_))
            && restricted_rank.is_some()
            && own.hosts.rank(host) >= restricted_rank
            && (!self.path.covers(&restricted.path) || precedence(own) >= precedence(other))
            && own.share_method(other)
    }

    /// The route that passes the same requests on to the gateways of another region, unchanged.
    pub(in crate::routing) fn to_gateways(&self, gateways: Servers) -> Self {
        Self {
            target: Target::Url(gateways),
            // This gateway has asked already.
            auth_request: AuthRequestSetting::Off,
            request_headers: None,
            mirror: None,
            rewrite: None,
            base_path: String::new(),
            forwarding: Forwarding {
                preserve_host: true,
                ..self.forwarding
            },
            ..self.clone()
        }
    }
}

impl ListedRule for RouteSettings {
    const HOLDS_IN_OVERLAPS: bool = true;

    // Routes often come from the locations of nginx.
    const EXPECTS_PREFIXES: bool = true;

    fn scope(&self) -> Scope<'_> {
        Scope {
            path: &self.path,
            hosts: &self.conditions.hosts,
            methods: &self.conditions.methods,
        }
    }

    fn written_path(&self) -> &str {
        self.path.as_str()
    }

    fn name(&self) -> String {
        format!("the restriction of routes.{}", self.position)
    }

    fn role(&self) -> Role {
        match &self.target {
            _ if self.is_restriction() => Role::Restricts,
            Target::Services(_) | Target::Url(_) | Target::Annotated(_) | Target::Folder(_) => {
                Role::Serves
            }
            Target::Grpc(_) | Target::Reply(_) => Role::Other,
        }
    }

    fn conditions(&self) -> usize {
        self.conditions.headers.len() + self.conditions.cookies.len()
    }

    fn differs_from(&self, other: &Self) -> bool {
        if self.is_restriction() {
            self.is_stricter_than(other)
        } else {
            !self.has_target_of(other)
        }
    }

    fn inside(&self, other: &Self) -> Inside {
        // A route inside the other kinds of restriction is refused unless it says that it is an exception.
        if self.is_block() && !other.is_block() {
            Inside::NeedsMethod
        } else {
            Inside::Intended
        }
    }
}

impl ConfiguredRoute for RouteSettings {
    fn finish(&self, status: StatusCode, headers: &mut HeaderMap) {
        let is_protected = self.auth_request().is_some();
        if is_protected {
            shared_caches::forbid(headers);
        }
        if let Some(changes) = &self.response_headers {
            changes.apply_to_response(status, headers);

            // A lifetime alone is meant for browsers.
            if is_protected && !shared_caches::are_named(headers) {
                shared_caches::forbid(headers);
            }
        }
    }
}

/// The optional changes to the requests and responses of a route.
#[derive(Clone, Copy, Debug)]
pub(in crate::routing) struct Forwarding {
    /// Whether the service gets the `Host` of the client, in place of its own address.
    pub(in crate::routing) preserve_host: bool,
    pub(in crate::routing) decompress_requests: bool,
    pub(in crate::routing) compress_responses: bool,
    /// Whether requests without `Accept-Language` get the language of the gateway.
    pub(in crate::routing) default_language: bool,
}

impl Default for Forwarding {
    fn default() -> Self {
        Self {
            preserve_host: false,
            decompress_requests: true,
            compress_responses: true,
            default_language: true,
        }
    }
}
