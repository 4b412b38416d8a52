//! [`PolicySettings`]: the table `gateway.policies` of configuration documents.

mod limit;
mod open_limit;
mod path;

use catena_middleware::path::{CheckedRules, holes::ListedRule, repeated_hosts};
use serde::{Deserialize, Deserializer};

pub(crate) use limit::{LimitBy, LimitSettings};
pub(crate) use open_limit::OpenLimitSettings;
pub(crate) use path::{PathPolicy, PoolSettings};

use catena_util::de::invalid;

use crate::invalid::table;

/// The settings. They are validated when they are read. `docs/gateway/overload.md` describes them.
///
/// ```yaml
/// gateway:
///   policies:
///     load-shedding: true
///     paths:
///       - { path: "/{*rest}", limits: [100/s] }
///       - { path: /users, methods: [POST], limits: [10/s, { rate: 1000/h, by: user }] }
///       - { path: "/reports/{id}", serve: pool, workers: 4, queue: 100, limits: [] }
///       - { path: "/orders/{id}", critical: true, limits: [100/s] }
///       - { path: /imports, respond-async: true, limits: [1/s] }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicySettings {
    /// Whether requests are refused while the CPU is overloaded.
    pub(super) load_shedding: bool,
    /// How the requests of a path are served. The most specific path applies.
    pub(crate) paths: Vec<PathPolicy>,
    /// With keys below `paths`.
    warnings: Vec<(String, String)>,
}

impl PolicySettings {
    /// The settings that cannot work as they are written: their keys, such as `paths.0.methods`, and
    /// what to write instead.
    pub fn warnings(&self) -> Vec<(String, String)> {
        let warnings = self.warnings.iter();
        let warnings = warnings.map(|(key, message)| (format!("paths.{key}"), message.clone()));
        warnings.collect()
    }

    /// Reads the policies of a group, which has no settings for the whole gateway.
    pub(crate) fn deserialize_paths<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let settings = Self::deserialize(from)?;
        if settings.load_shedding {
            return Err(invalid(
                "only `paths` in a group: set `load-shedding` in gateway.policies",
            ));
        }
        Ok(settings)
    }

    /// The same policies, as those of the group with this key.
    pub(crate) fn below(mut self, group: &str) -> Self {
        for policy in &mut self.paths {
            policy.place = format!("{group}.{}", policy.place);
        }
        self
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Fields {
    /// Whether requests are refused while the CPU is overloaded.
    ///
    /// Default: `false`
    ///
    /// Example: `{ load-shedding: true }`
    #[serde(default)]
    load_shedding: bool,
    /// The policies, as a list of tables with the keys below. Only the policy with the most specific
    /// path applies to a request.
    ///
    /// Default: none
    ///
    /// Example: `{ paths: [{ path: /**, limits: [100/s] }] }`
    #[serde(default, deserialize_with = "paths")]
    paths: CheckedRules<PathPolicy>,
}

impl<'de> Deserialize<'de> for PolicySettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let fields: Fields = table(from, "a table with the policies in its list `paths`")?;
        Ok(Self {
            load_shedding: fields.load_shedding,
            paths: fields.paths.rules,
            warnings: fields.paths.warnings,
        })
    }
}

fn paths<'de, D: Deserializer<'de>>(from: D) -> Result<CheckedRules<PathPolicy>, D::Error> {
    let mut policies = Vec::<PathPolicy>::deserialize(from)?;
    for (position, policy) in policies.iter_mut().enumerate() {
        policy.place = format!("policies.paths.{position}");
    }
    for (_, later) in repeated_hosts(policies.iter().map(PathPolicy::scope)) {
        let message = "an earlier policy has the same path for one of these hosts";
        policies[later].check.warn("path", message);
    }

    let checked = CheckedRules::new(policies, |policy| {
        let key = (policy.pattern.shape(), policy.hosts.clone());
        (key, &mut policy.methods, &policy.check)
    });
    checked.map_err(|(_, second)| {
        invalid(&format!(
            "one policy for each path and method (paths.{second} is the second one)"
        ))
    })
}

#[cfg(test)]
mod tests {
    use catena_config::{Config, ConfigOptions};
    use serde_json::{Value, json};

    use super::*;

    /// Reads the settings as the gateway does.
    async fn read(policies: Value) -> Result<PolicySettings, String> {
        let options = ConfigOptions {
            defaults: json!({ "policies": policies }),
            ..ConfigOptions::default()
        };
        let config = Config::open(options).await.unwrap();
        let settings = config.get("policies");
        settings.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_policy_fits_on_a_line() {
        let settings = read(json!({"paths": [
            {"path": "/users", "methods": ["post"], "limits": ["10/s", {"rate": "1000/h", "burst": "7"}]},
        ]}));
        let settings = settings.await.unwrap();
        let [policy] = &settings.paths[..] else {
            panic!("{settings:?}");
        };
        assert_eq!(policy.label(), "POST /users");
        assert_eq!(policy.limits[1].burst.get(), 7);
        assert_eq!(policy.pool, None);
        assert_eq!(read(json!({})).await, Ok(PolicySettings::default()));
    }

    #[tokio::test]
    async fn pools_have_a_default_size() {
        let settings = read(json!({"paths": [
            {"path": "/a", "serve": "pool"},
            {"path": "/b", "serve": "guarded", "limits": ["1/s"], "workers": 3, "queue": 0},
        ]}));
        let pools = settings.await.unwrap().paths.into_iter();
        let pools: Vec<_> = pools.map(|policy| policy.pool.unwrap()).collect();
        assert!(pools[0].workers >= 2 && pools[0].queue == 1024);
        let size = PoolSettings {
            workers: 3,
            queue: 0,
        };
        assert_eq!(pools[1], size);
    }

    #[tokio::test]
    async fn errors_name_the_place_but_not_the_value() {
        for (paths, expected) in [
            (
                json!([{"path": "/a"}, {"path": "hunter2"}]),
                "policies.paths.1: expected a path such as",
            ),
            (
                json!([{"path": "/a"}, {"path": "/a"}]),
                "policies.paths: expected one policy for each path and method (paths.1 is",
            ),
            (
                json!([{"path": "/a", "methods": ["hunter 2"]}]),
                "policies.paths.0: expected HTTP methods",
            ),
            (
                json!([{"path": "/a", "limits": ["hunter2"]}]),
                "policies.paths.0.limits.0: expected a rate such as",
            ),
            (
                json!([{"path": "/a", "limits": [{"rate": "1/s", "by": "hunter2"}]}]),
                "policies.paths.0.limits.0.by: expected one of address, user",
            ),
            (
                json!([{"path": "/a", "limits": [{"rate": "1/s", "by": "header"}]}]),
                "policies.paths.0.limits.0.by: expected the name of a header, as in",
            ),
            (
                json!([{"path": "/a", "limits": [{"by": "user"}]}]),
                "policies.paths.0.limits.0.rate",
            ),
            (
                json!([{"path": "/a", "serve": "pool", "limits": ["1/s"]}]),
                "policies.paths.0: expected `serve: guarded` for",
            ),
            (
                json!([{"path": "/a", "serve": "guarded"}]),
                "policies.paths.0: expected `limits` for",
            ),
            (
                json!([{"path": "/a", "workers": 1}]),
                "policies.paths.0: expected `serve: pool` or",
            ),
            (
                json!([{"path": "/a", "limit": "1/s"}]),
                "policies.paths.0.limit: unknown key",
            ),
        ] {
            let error = read(json!({ "paths": paths })).await.unwrap_err();
            assert!(
                error.starts_with(expected) && !error.contains("hunter"),
                "{error}"
            );
        }
    }

    #[tokio::test]
    async fn policies_that_cannot_work_load_with_a_warning() {
        let settings = read(json!({"paths": [
            {"path": "/users/:id/", "limits": ["1/s"]},
            {"path": "/users/{id}", "limits": ["2/s"]},
            {"path": "/ping", "methods": ["ALL"], "limits": ["1/s"]},
            {"path": "/users/<id>", "methods": ["DELTE"]},
            {"path": "/readyz", "limits": ["1/s"]},
            {"path": "/healthz"},
        ]}));

        let settings = settings.await.unwrap();
        let keys: Vec<_> = settings
            .warnings()
            .into_iter()
            .map(|(key, _)| key)
            .collect();

        let expected = ["paths.3.path", "paths.3.methods", "paths.4.path", "paths.0"];
        assert_eq!(keys, expected);

        let names: Vec<_> = settings.paths.iter().map(PathPolicy::label).collect();
        assert_eq!(names[..2], ["/users/{id}", "/ping"]);
    }

    #[tokio::test]
    async fn a_list_in_place_of_the_table_must_be_empty() {
        assert_eq!(read(json!([])).await, Ok(PolicySettings::default()));
        let error = read(json!([{"path": "/a"}])).await.unwrap_err();
        let expected = "policies: expected a table with the policies in its list `paths`";
        assert!(error.starts_with(expected), "{error}");
    }
}
