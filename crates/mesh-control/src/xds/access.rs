//! The route from Envoy to the program behind it, with the rules as Envoy's RBAC.

use std::{sync::Arc, time::Duration};

use catena_mesh::{Condition, ServiceRules, header_spellings};
use envoy_types::{
    pb::envoy::{
        config::{
            rbac::v3::{
                Permission, Policy, Principal, Rbac, permission,
                principal::{Authenticated, Identifier, Set},
                rbac::Action,
            },
            route::v3::{RouteAction, route_action::ClusterSpecifier},
        },
        extensions::filters::http::rbac::{v3 as filter, v3::RbacPerRoute},
        r#type::matcher::v3::{PathMatcher, path_matcher, string_matcher::MatchPattern},
    },
    util::pack_any,
};

use super::{
    message::message,
    resource::{Resource, duration, identity_matcher, regex, text_matcher},
    routes::{self, has_header, header_matches},
};
use crate::sidecar::LOCAL_CLUSTER;

/// The name of the listener for other services, and of its routes. No service has this name.
pub(super) const INBOUND: &str = "_inbound";

pub(super) const RBAC_FILTER: &str = "envoy.filters.http.rbac";

pub(super) fn inbound_routes(rules: &ServiceRules) -> Arc<Resource> {
    let action = message!(RouteAction {
        cluster_specifier: Some(ClusterSpecifier::Cluster(LOCAL_CLUSTER.to_owned())),
        timeout: duration(Duration::ZERO),
    });
    let mut route = routes::route(routes::all_paths(), action);
    // Envoy replaces only the first spelling.
    route.request_headers_to_remove = header_spellings("x-forwarded-client-cert").split_off(1);

    let rbac = Some(message!(filter::Rbac {
        rules: Some(allow(&rules.enforced())),
        shadow_rules: rules.dry_run().as_ref().map(allow),
    }));

    let filters = &mut route.typed_per_filter_config;
    filters.insert(
        RBAC_FILTER.to_owned(),
        pack_any(message!(RbacPerRoute { rbac })),
    );
    routes::configuration(INBOUND, vec![route])
}

fn allow(condition: &Condition) -> Rbac {
    let policy = message!(Policy {
        permissions: vec![message!(Permission {
            rule: Some(permission::Rule::Any(true)),
        })],
        principals: vec![principal(condition)],
    });
    message!(Rbac {
        action: Action::Allow.into(),
        policies: [("rules".to_owned(), policy)].into(),
    })
}

/// A principal can have conditions on the request too, so no permissions are needed.
fn principal(condition: &Condition) -> Principal {
    let set = |conditions: &[Condition]| {
        message!(Set {
            ids: conditions.iter().map(principal).collect(),
        })
    };
    let not = |condition| Identifier::NotId(Box::new(principal(condition)));
    let identifier = match condition {
        // Envoy refuses an empty set.
        Condition::All(all) if all.is_empty() => Identifier::Any(true),
        Condition::Any(any) if any.is_empty() => not(&Condition::All(Vec::new())),
        Condition::All(one) | Condition::Any(one) if one.len() == 1 => return principal(&one[0]),
        Condition::All(all) => Identifier::AndIds(set(all)),
        Condition::Any(any) => Identifier::OrIds(set(any)),
        Condition::Not(inner) => Identifier::NotId(Box::new(principal(inner))),
        Condition::Caller(service) => Identifier::Authenticated(message!(Authenticated {
            principal_name: Some(identity_matcher(service)),
        })),
        Condition::Method(method) => {
            let pattern = MatchPattern::SafeRegex(regex(&format!("(?i){method}")));
            Identifier::Header(header_matches(":method", pattern))
        }
        Condition::Path(path) => {
            let matcher = text_matcher(MatchPattern::SafeRegex(regex(path.source())));
            Identifier::UrlPath(message!(PathMatcher {
                rule: Some(path_matcher::Rule::Path(matcher)),
            }))
        }
        Condition::Header(name) => Identifier::Header(has_header(name)),
    };

    message!(Principal {
        identifier: Some(identifier),
    })
}
