//! [`RouteSettings`]: the settings of one route.

use std::{sync::Arc, time::Duration};

use catena_middleware::{
    chain::RouteRules,
    gateway_request::ConfiguredRoute,
    path::{PathPattern, RuleCheck, Segment},
};
use catena_registry::{Scheme, ServiceName};
use catena_transcode::CallRules;
use http::{HeaderMap, HeaderValue, StatusCode};

use super::{
    Conditions, Servers, Target, Template, header_changes::HeaderChanges, networks::Networks,
    rewrite::Rewrite,
};

/// The settings of one route.
#[derive(Clone, Debug)]
pub struct RouteSettings {
    pub(in crate::routing) path: PathPattern,
    pub(in crate::routing) conditions: Conditions,
    pub(in crate::routing) networks: Networks,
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

    /// Whether this route passes writes on to the target of a route with a single writer, in all regions.
    pub(super) fn bypasses(&self, other: &Self) -> bool {
        let methods = &self.conditions.methods;
        other.is_single_writer
            && !self.is_single_writer
            && !self.allows_all_writers
            && (methods.is_empty() || methods.iter().any(|it| !it.is_safe()))
            && self.target.overlaps(&other.target)
    }

    /// Whether this route takes requests from a route with `allow` or `deny`, and serves them to everyone.
    pub(super) fn escapes(&self, restricted: &Self) -> bool {
        let (own, other) = (&self.conditions, &restricted.conditions);
        let precedence =
            |conditions: &Conditions| (!conditions.hosts.is_empty(), conditions.count());
        !self.networks.restricts()
            && !matches!(self.target, Target::Reply(_))
            && covers(restricted.path.segments(), self.path.segments())
            && (self.path.shape() != restricted.path.shape()
                || precedence(own) >= precedence(other))
            && own.overlap(other)
    }

    /// The route that passes the same requests on to the gateways of another region, unchanged.
    pub(in crate::routing) fn to_gateways(&self, gateways: Servers) -> Self {
        Self {
            target: Target::Url(gateways),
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

/// Whether the first pattern matches every path that the second one matches.
fn covers(wide: &[Segment], narrow: &[Segment]) -> bool {
    match (wide, narrow) {
        ([], []) | ([Segment::Rest(_), ..], [_, ..]) => true,
        ([], _) | (_, [] | [Segment::Rest(_), ..]) => false,
        ([first, wide @ ..], [second, narrow @ ..]) => {
            (first == second || matches!(first, Segment::Parameter(_))) && covers(wide, narrow)
        }
    }
}

impl ConfiguredRoute for RouteSettings {
    fn finish(&self, status: StatusCode, headers: &mut HeaderMap) {
        if let Some(changes) = &self.response_headers {
            changes.apply_to_response(status, headers);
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
