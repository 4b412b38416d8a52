//! [`RouteSettings`]: the settings of one route.

use std::{sync::Arc, time::Duration};

use catena_middleware::{
    chain::RouteRules,
    gateway_request::ConfiguredRoute,
    path::{PathPattern, RuleCheck, Segment},
};
use catena_registry::{Scheme, ServiceName};
use catena_transcode::CallRules;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use super::{
    AuthRequest, Conditions, Servers, Target, Template, auth_request::AuthRequestSetting,
    calls::Idempotent, header_changes::HeaderChanges, networks::Networks, rewrite::Rewrite,
};
use crate::routing::{files::Folder, reply::Reply, shared_caches};

/// The settings of one route.
#[derive(Clone, Debug)]
pub struct RouteSettings {
    /// The index in the settings as they are written. The routes of groups follow the others.
    pub(crate) position: usize,
    /// The key below `gateway`, such as `routes.3` or `groups.shop.routes.0`.
    pub(crate) place: String,
    pub(in crate::routing) path: PathPattern,
    pub(in crate::routing) conditions: Conditions,
    pub(in crate::routing) networks: Networks,
    pub(super) auth_request: AuthRequestSetting,
    /// The verified headers that clients may send nevertheless.
    pub(in crate::routing) passed_headers: Vec<HeaderName>,
    pub(in crate::routing) target: Target,
    /// The protocol that the instances speak, whatever they have registered.
    pub(in crate::routing) protocol: Option<Scheme>,
    pub(in crate::routing) idempotent: Idempotent,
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

    /// Whether it has a fixed 4xx status. A catch-all with 404 only says that no route is left.
    pub(crate) fn is_block(&self) -> bool {
        match self.target {
            Target::Reply(Reply::Text(StatusCode::NOT_FOUND, _)) => !self.path.is_catch_all(),
            Target::Reply(Reply::Text(status, _)) => status.is_client_error(),
            _ => false,
        }
    }

    /// Whether it refuses some or all clients.
    pub(in crate::routing) fn is_restriction(&self) -> bool {
        self.is_block() || !self.networks.admits(None) || self.auth_request().is_some()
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

impl ConfiguredRoute for RouteSettings {
    fn is_catch_all(&self) -> bool {
        matches!(self.path.segments().last(), Some(Segment::Rest(_)))
    }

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
    /// Whether a body of unknown length is read before it is passed on.
    pub(in crate::routing) buffer_requests: bool,
    pub(in crate::routing) decompress_requests: bool,
    pub(in crate::routing) compress_responses: bool,
    /// Whether requests without `Accept-Language` get the language of the gateway.
    pub(in crate::routing) default_language: bool,
}

impl Default for Forwarding {
    fn default() -> Self {
        Self {
            preserve_host: false,
            buffer_requests: true,
            decompress_requests: true,
            compress_responses: true,
            default_language: false,
        }
    }
}
