//! [`Group`]: the routes and policies of one owner, such as a service.
//!
//! Documents are merged key by key, but a list replaces a list. So each owner keeps its lists below its own
//! key of `gateway.groups`. The gateway joins them with `gateway.routes` and `gateway.policies.paths`, in the
//! order of the groups' names. All further checks see the joined lists.

use std::collections::HashMap;

use catena_middleware::path::holes::ListedRule;
use serde::{Deserialize, Deserializer};

use super::LiveFeatureSettings;
use crate::{invalid::table, policies::PolicySettings, routing::RoutingSettings};

/// A value of `gateway.groups`.
#[derive(Clone, Debug)]
pub struct Group(Fields);

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    /// Routes, in addition to those of `gateway.routes` and of the other groups.
    ///
    /// Default: none
    ///
    /// Example: `{ routes: [{ path: /shop/**, service: shop }] }`
    #[serde(default)]
    routes: RoutingSettings,
    /// A table with the list `paths`, whose policies add to those of `gateway.policies.paths` and of the other
    /// groups.
    ///
    /// Default: none
    ///
    /// Example: `{ policies: { paths: [{ path: /shop/**, limits: [100/s] }] } }`
    #[serde(default, deserialize_with = "PolicySettings::deserialize_paths")]
    policies: PolicySettings,
}

impl<'de> Deserialize<'de> for Group {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        table(from, "a table with `routes` and `policies`").map(Self)
    }
}

/// The keys of two routes, or of two policies, that different lists have for the same requests.
#[derive(Debug, PartialEq)]
pub(crate) struct Conflict {
    pub(crate) first: String,
    pub(crate) second: String,
}

impl LiveFeatureSettings {
    /// Moves the routes and policies of all groups into the gateway's lists. Returns the settings that cannot
    /// work as they are written: their keys below `gateway`, and what to write instead.
    pub(crate) fn join_groups(&mut self) -> Result<Vec<(String, String)>, Conflict> {
        if self.groups.is_empty() {
            return Ok(Vec::new());
        }

        let mut warnings = Vec::new();
        let mut routes = Vec::new();
        let mut policies = Vec::new();
        for (name, Group(fields)) in std::mem::take(&mut self.groups) {
            let group = format!("groups.{name}");
            for (table, own) in [
                ("routes", fields.routes.warnings()),
                ("policies", fields.policies.warnings()),
            ] {
                warnings.extend(
                    own.into_iter()
                        .map(|(key, text)| (format!("{group}.{table}.{key}"), text)),
                );
            }
            routes.push(fields.routes.below(&group));
            policies.push(fields.policies.below(&group));
        }

        check_conflicts(
            [&self.routes]
                .into_iter()
                .chain(&routes)
                .map(RoutingSettings::listed),
        )?;
        let all_policies = [&self.policies].into_iter().chain(&policies);
        check_conflicts(all_policies.map(|list| list.paths.iter().collect()))?;

        self.policies
            .paths
            .extend(policies.into_iter().flat_map(|list| list.paths));
        warnings.extend(self.routes.append(routes));
        Ok(warnings)
    }
}

/// Fails if two lists have a rule for the same path, host, method and conditions.
fn check_conflicts<'a, R: ListedRule + 'a>(
    lists: impl Iterator<Item = Vec<&'a R>>,
) -> Result<(), Conflict> {
    let mut owners = HashMap::new();
    for (list, rules) in lists.enumerate() {
        for rule in rules {
            let scope = rule.scope();
            let mut methods: Vec<_> = scope.methods.iter().map(Some).collect();
            methods.extend(methods.is_empty().then_some(None));

            for host in scope.hosts.or_any() {
                for method in &methods {
                    let requests = (scope.path.shape(), host, *method, rule.conditions());
                    let (owner, first) = *owners.entry(requests).or_insert((list, rule));
                    if owner != list {
                        return Err(Conflict {
                            first: first.key(),
                            second: rule.key(),
                        });
                    }
                }
            }
        }
    }
    Ok(())
}
