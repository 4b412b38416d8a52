//! The routes of calls to a service: their time limits, retries and hash keys.

use std::{sync::Arc, time::Duration};

use catena_app::module::{CallPlan, HashKey, MethodPlan};
use envoy_types::{
    pb::envoy::{
        config::route::v3::{
            HeaderMatcher, RetryPolicy, Route, RouteAction, RouteConfiguration, RouteMatch,
            VirtualHost,
            header_matcher::HeaderMatchSpecifier,
            retry_policy::{
                RateLimitedRetryBackOff, ResetHeader, ResetHeaderFormat, RetryHostPredicate,
                retry_host_predicate::ConfigType,
            },
            route::Action,
            route_action::{
                ClusterSpecifier, HashPolicy, MaxStreamDuration,
                hash_policy::{Cookie, Header, PolicySpecifier, QueryParameter},
            },
            route_match::{GrpcRouteMatchOptions, PathSpecifier},
        },
        extensions::retry::host::previous_hosts::v3::PreviousHostsPredicate,
        r#type::matcher::v3::{RegexMatchAndSubstitute, string_matcher::MatchPattern},
    },
    util::pack_any,
};

use super::{
    breakers::{self, HTTP_METHODS, OTHER_GRPC_METHODS, OTHER_METHODS},
    message::message,
    resource::{ClientKind, Kind, Resource, duration, number, regex, text_matcher},
};

/// Failures after which an instance has certainly not processed the request.
const UNPROCESSED: &str = "connect-failure,refused-stream,reset-before-request";

/// How many instances an unprocessed request may skip.
const SKIPS: u32 = 3;

/// How often Envoy picks again to find an instance that a call has not used. It must be high,
/// because the weights of a canary make most picks return the same instance.
const PICKS_MAX: i64 = 20;

/// The longest `Retry-After` that Envoy follows. It ignores a longer one, and still retries.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(2);

pub(super) fn for_envoy(service: &str, plan: &CallPlan) -> Arc<Resource> {
    let mut routes = Vec::new();
    let mut add = |caller, matcher, method, breaker: &str| {
        let mut route = of_method(service, plan, caller, matcher, method);
        if plan.breaker.is_some() {
            breakers::turn_on(breaker, &mut route);
        }
        routes.push(route);
    };

    for (mut matcher, method, name) in grpc_methods(plan) {
        matcher.grpc = Some(GrpcRouteMatchOptions::default());
        add(ClientKind::EnvoyGrpc, matcher, method, name);
    }
    for (matcher, method, breaker) in http_methods(plan) {
        add(ClientKind::EnvoyHttp, matcher, method, breaker);
    }
    configuration(service, routes)
}

pub(super) fn for_grpc(service: &str, plan: &CallPlan) -> Arc<Resource> {
    let routes = |(matcher, method, _)| of_method(service, plan, ClientKind::Grpc, matcher, method);
    configuration(service, grpc_methods(plan).map(routes).collect())
}

/// The methods that the settings name, and then all others, each with its breaker.
fn grpc_methods(plan: &CallPlan) -> impl Iterator<Item = (RouteMatch, MethodPlan, &str)> {
    let named = plan.grpc.iter().map(|(name, method)| {
        let path = match name.contains('/') {
            true => PathSpecifier::Path(format!("/{name}")),
            false => PathSpecifier::SafeRegex(regex(&format!("/[^/]+/{name}"))),
        };
        let matcher = message!(RouteMatch {
            path_specifier: Some(path),
        });
        (matcher, *method, name.as_str())
    });
    named.chain([(all_paths(), plan.other, OTHER_GRPC_METHODS)])
}

/// The methods with a breaker or settings of their own, and then all others, each with its breaker.
fn http_methods(plan: &CallPlan) -> impl Iterator<Item = (RouteMatch, MethodPlan, &str)> {
    let matcher = |pattern| {
        message!(RouteMatch {
            headers: vec![header_matches(":method", pattern)],
            ..all_paths()
        })
    };
    let usual = HTTP_METHODS.map(|name| {
        let own = plan.http.iter().find(|(names, _)| names.contains(&name));
        let method = own.map_or(plan.other, |(_, method)| *method);
        (matcher(MatchPattern::Exact(name.to_owned())), method, name)
    });

    let rare = plan.http.iter().map(move |(names, method)| {
        let names = MatchPattern::SafeRegex(regex(&names.join("|")));
        (matcher(names), *method, OTHER_METHODS)
    });
    let others = (all_paths(), plan.other, OTHER_METHODS);
    usual.into_iter().chain(rare).chain([others])
}

fn of_method(
    service: &str,
    plan: &CallPlan,
    caller: ClientKind,
    matcher: RouteMatch,
    method: MethodPlan,
) -> Route {
    // After `timeout`, a gRPC call would get UNAVAILABLE instead of DEADLINE_EXCEEDED.
    let (http_limit, grpc_limit) = match caller {
        ClientKind::EnvoyHttp => (method.timeout, None),
        ClientKind::EnvoyGrpc | ClientKind::Grpc => (None, method.timeout),
    };
    let retries_max = if method.is_idempotent {
        method.retries
    } else {
        0
    };
    let action = message!(RouteAction {
        cluster_specifier: Some(ClusterSpecifier::Cluster(caller.cluster(service))),
        // Envoy's default is 15 s.
        timeout: duration(http_limit.unwrap_or(Duration::ZERO)),
        max_stream_duration: grpc_limit.map(|limit| message!(MaxStreamDuration {
            max_stream_duration: duration(limit),
        })),
        retry_policy: retries(caller, retries_max),
        hash_policy: Vec::from_iter(plan.hash_key.as_ref().and_then(hash_policy)),
    });
    route(matcher, action)
}

fn retries(caller: ClientKind, count: u32) -> Option<RetryPolicy> {
    let (retry_on, count) = match (caller, count) {
        // gRPC repeats unprocessed calls by itself.
        (ClientKind::Grpc, 0) => return None,
        (ClientKind::Grpc, _) => ("unavailable".to_owned(), count),
        (_, 0) => (UNPROCESSED.to_owned(), SKIPS),
        (_, _) => {
            let conditions = format!("{UNPROCESSED},reset,unavailable,retriable-status-codes");
            (conditions, count)
        }
    };

    Some(message!(RetryPolicy {
        retry_on,
        num_retries: number(count),
        retriable_status_codes: vec![502, 503],
        retry_host_predicate: vec![message!(RetryHostPredicate {
            name: "envoy.retry_host_predicates.previous_hosts".to_owned(),
            config_type: Some(ConfigType::TypedConfig(pack_any(
                PreviousHostsPredicate::default()
            ))),
        })],
        rate_limited_retry_back_off: Some(message!(RateLimitedRetryBackOff {
            reset_headers: vec![message!(ResetHeader {
                name: "retry-after".to_owned(),
                format: ResetHeaderFormat::Seconds.into(),
            })],
            max_interval: duration(RETRY_AFTER_MAX),
        })),
        host_selection_retry_max_attempts: PICKS_MAX,
    }))
}

fn hash_policy(key: &HashKey) -> Option<HashPolicy> {
    let header = |name: &str, dropped: Option<&str>| {
        PolicySpecifier::Header(message!(Header {
            header_name: name.to_owned(),
            regex_rewrite: dropped.map(|source| message!(RegexMatchAndSubstitute {
                pattern: Some(regex(source)),
                substitution: String::new(),
            })),
        }))
    };

    let specifier = match key {
        HashKey::User => return None,
        HashKey::Address => header("x-forwarded-for", Some(",.*")),
        HashKey::Path => header(":path", Some(r"\?.*")),
        HashKey::Header(name) => header(name.as_str(), None),
        HashKey::Cookie(name) => PolicySpecifier::Cookie(message!(Cookie { name: name.clone() })),
        HashKey::Query(name) => {
            PolicySpecifier::QueryParameter(message!(QueryParameter { name: name.clone() }))
        }
    };

    Some(message!(HashPolicy {
        policy_specifier: Some(specifier),
        terminal: false,
    }))
}

pub(super) fn configuration(name: &str, routes: Vec<Route>) -> Arc<Resource> {
    let configuration = message!(RouteConfiguration {
        name: name.to_owned(),
        virtual_hosts: vec![message!(VirtualHost {
            name: name.to_owned(),
            domains: vec!["*".to_owned()],
            routes,
        })],
    });
    Resource::new(Kind::Routes, name, configuration)
}

pub(super) fn route(matcher: RouteMatch, action: RouteAction) -> Route {
    message!(Route {
        r#match: Some(matcher),
        action: Some(Action::Route(action)),
    })
}

pub(super) fn all_paths() -> RouteMatch {
    message!(RouteMatch {
        path_specifier: Some(PathSpecifier::Prefix("/".to_owned())),
    })
}

pub(super) fn has_header(name: &str) -> HeaderMatcher {
    header(name, HeaderMatchSpecifier::PresentMatch(true))
}

pub(super) fn header_matches(name: &str, pattern: MatchPattern) -> HeaderMatcher {
    header(
        name,
        HeaderMatchSpecifier::StringMatch(text_matcher(pattern)),
    )
}

fn header(name: &str, specifier: HeaderMatchSpecifier) -> HeaderMatcher {
    message!(HeaderMatcher {
        name: name.to_owned(),
        header_match_specifier: Some(specifier),
    })
}
