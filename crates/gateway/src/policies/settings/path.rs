//! [`PathPolicy`]: how the requests of a path are served.

use std::{num::NonZeroUsize, thread};

use catena_middleware::{
    admit::target::normalize,
    path::{
        HostPatterns, Methods, PathPattern, RuleCheck, Scope,
        holes::{Inside, ListedRule, Role, RuleKind},
    },
};
use catena_util::de::{invalid, value};
use http::Method;
use serde::{Deserialize, Deserializer};

use super::{LimitSettings, OpenLimitSettings};
use crate::{
    endpoints::RESERVED_PATHS,
    invalid::{method_names, table},
};

/// The default length of a queue.
const QUEUE: usize = 1024;

/// The longest queue. Each request in it needs memory for its headers.
const QUEUE_MAX: usize = 65_536;

/// The default number of workers for each CPU. Handlers mostly wait for other services.
const WORKERS_PER_CPU: usize = 2;

/// How the requests of a path are served. By default, nothing is limited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PathPolicy {
    /// The key below `gateway`, such as `policies.paths.3`.
    pub(crate) place: String,
    /// A pattern such as `/users/{id}` or `/files/{*rest}`.
    pub(crate) path: String,
    /// The same path, without empty segments.
    pub(crate) pattern: PathPattern,
    pub(crate) hosts: HostPatterns,
    /// The methods to which the policy applies. If empty, it applies to all methods.
    pub(crate) methods: Vec<Method>,
    pub(crate) limits: Vec<LimitSettings>,
    /// `None` if the settings lack the key `open-responses`.
    pub(crate) open_responses: Option<Vec<OpenLimitSettings>>,
    /// The pool that serves the requests, if there is one.
    pub(crate) pool: Option<PoolSettings>,
    /// Whether the requests are refused last while the CPU is overloaded.
    pub(crate) is_critical: bool,
    /// Whether clients can let the requests run in the background, with `Prefer: respond-async`.
    pub(crate) permits_jobs: bool,
    /// Whether the settings have the key `limits`, perhaps with an empty list.
    pub(crate) names_limits: bool,
    pub(crate) check: RuleCheck,
}

/// The size of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PoolSettings {
    /// How many requests run at the same time.
    pub(crate) workers: usize,
    /// How many others may wait.
    pub(crate) queue: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    /// The paths that the policy is for, written as in a route.
    ///
    /// Default: required
    ///
    /// Example: `{ path: "/users/{id}", limits: [10/s] }`
    path: String,
    /// The hosts that the policy is for; also written as `host`.
    ///
    /// Default: all hosts
    ///
    /// Example: `{ path: /**, hosts: [api.example.com], limits: [10/s] }`
    #[serde(default, alias = "host")]
    hosts: HostPatterns,
    /// The methods that the policy is for. `GET` includes `HEAD`.
    ///
    /// Default: all methods
    ///
    /// Example: `{ path: /users, methods: [POST], limits: [10/s] }`
    #[serde(default, deserialize_with = "method_names")]
    methods: Vec<String>,
    /// `direct` runs a request at once, `pool` lets it wait for a worker, and `guarded` is a pool
    /// behind `limits`.
    ///
    /// Default: `direct`
    ///
    /// Example: `{ path: /reports/**, serve: pool }`
    #[serde(default)]
    serve: Serve,
    /// The rate limits that a request must be within. Each is a rate, or a table with the keys below.
    /// An empty list says that the limits of a wider policy are meant to end here.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /**, limits: [100/s, 5000/h] }`
    limits: Option<Vec<LimitSettings>>,
    /// The limits of responses that are open at the same time, each as a table with the keys below. An
    /// empty list says that those of a wider policy are meant to end here.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /v1/completions, open-responses: [{ max: 2, by: user }] }`
    #[serde(rename = "open-responses")]
    open_responses: Option<Vec<OpenLimitSettings>>,
    /// How many requests of a pool run at the same time.
    ///
    /// Default: two for each CPU
    ///
    /// Example: `{ path: /reports/**, serve: pool, workers: 4 }`
    #[serde(default, deserialize_with = "workers")]
    workers: Option<NonZeroUsize>,
    /// How many further requests may wait for a worker, up to 65536.
    ///
    /// Default: 1024
    ///
    /// Example: `{ path: /reports/**, serve: pool, queue: 100 }`
    queue: Option<usize>,
    /// Whether load shedding refuses these requests last.
    ///
    /// Default: `false`
    ///
    /// Example: `{ path: /orders/**, critical: true }`
    #[serde(default)]
    critical: bool,
    /// Whether a write with `Prefer: respond-async` runs in the background.
    ///
    /// Default: `false`
    ///
    /// Example: `{ path: /imports, respond-async: true }`
    #[serde(default, rename = "respond-async")]
    respond_async: bool,
}

/// How requests are served.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Serve {
    /// At once.
    #[default]
    Direct,
    /// By a pool.
    Pool,
    /// By a pool, after rate limits.
    Guarded,
}

impl Fields {
    /// The pool, if there is one. The error says what is expected.
    fn pool(&self) -> Result<Option<PoolSettings>, &'static str> {
        let has_size = self.workers.is_some() || self.queue.is_some();
        let queue = self.queue.unwrap_or(QUEUE);
        match (self.serve, self.limits.as_ref().is_none_or(Vec::is_empty)) {
            (Serve::Direct, _) if has_size => {
                Err("`serve: pool` or `serve: guarded` for `workers` and `queue`")
            }
            (Serve::Direct, _) => Ok(None),
            (Serve::Pool, false) => Err("`serve: guarded` for a pool with `limits`"),
            (Serve::Guarded, true) => Err("`limits` for `serve: guarded`"),
            _ if queue > QUEUE_MAX => Err("a `queue` of at most 65536"),
            (Serve::Pool, true) | (Serve::Guarded, false) => Ok(Some(PoolSettings {
                workers: self.workers.map_or_else(default_workers, usize::from),
                queue,
            })),
        }
    }
}

fn workers<'de, D: Deserializer<'de>>(from: D) -> Result<Option<NonZeroUsize>, D::Error> {
    value(from, "a number of workers above 0")
}

fn default_workers() -> usize {
    WORKERS_PER_CPU * thread::available_parallelism().map_or(1, usize::from)
}

impl<'de> Deserialize<'de> for PathPolicy {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let fields: Fields = table(from, "a table with a `path`, and settings such as `limits`")?;
        let pattern = PathPattern::parse(&normalize(&fields.path));
        let Some(pattern) = pattern.filter(|_| fields.path.starts_with('/')) else {
            return Err(invalid("a path such as /items/{id} or /files/{*rest}"));
        };

        let pool = fields.pool().map_err(invalid::<D::Error>)?;
        let invalid_method =
            || invalid::<D::Error>("HTTP methods such as GET, which includes HEAD");
        let methods = Methods::parse(&fields.methods).ok_or_else(invalid_method)?;
        let mut check = RuleCheck::new(&pattern, &methods);
        let methods = methods.into_list();
        if methods.contains(&Method::HEAD) {
            return Err(invalid_method());
        }

        let names_limits = fields.limits.is_some();
        let limits = fields.limits.unwrap_or_default();
        let has_open_limits = fields.open_responses.iter().flatten().next().is_some();
        let refuses_requests = pool.is_some() || !limits.is_empty() || has_open_limits;
        if refuses_requests && RESERVED_PATHS.contains(&pattern.as_str()) {
            check.warn("path", "this path is always served: remove its policy");
        }

        Ok(Self {
            place: String::new(),
            path: fields.path,
            hosts: fields.hosts,
            methods,
            limits,
            open_responses: fields.open_responses,
            pool,
            is_critical: fields.critical,
            permits_jobs: fields.respond_async,
            names_limits,
            pattern,
            check,
        })
    }
}

impl ListedRule for PathPolicy {
    const KIND: RuleKind = RuleKind::Policy;

    fn scope(&self) -> Scope<'_> {
        Scope {
            path: &self.pattern,
            hosts: &self.hosts,
            methods: &self.methods,
        }
    }

    fn written_path(&self) -> &str {
        &self.path
    }

    fn key(&self) -> String {
        format!("gateway.{}.path", self.place)
    }

    fn name(&self) -> String {
        format!("the policy {}", self.place.trim_start_matches("policies."))
    }

    fn role(&self) -> Role {
        if self.limits.is_empty() && self.open_limits().is_empty() {
            Role::Opens
        } else {
            Role::Restricts
        }
    }

    fn differs_from(&self, other: &Self) -> bool {
        self.limits != other.limits
            || self.open_limits() != other.open_limits()
            || self.pool != other.pool
    }

    fn is_stricter_than(&self, other: Option<&Self>) -> bool {
        let others = other.map_or(&[][..], Self::open_limits);
        let is_kept = |own| others.iter().any(|other| other.implies(own));
        self.has_lower_rate_than(other) || !self.open_limits().iter().all(is_kept)
    }

    fn inside(&self, other: &Self) -> Inside {
        let ends_limits = other.names_limits && other.limits.is_empty();
        // A policy without any setting can only be an exception.
        let has_other_purpose = other.pool.is_some()
            || other.is_critical
            || other.permits_jobs
            || other.open_responses.is_some();
        let ends_open_limits = !self.open_limits().is_empty() && other.open_responses.is_none();
        if ends_open_limits && (has_other_purpose || other.names_limits) {
            Inside::Lost(
                "repeat its `open-responses` here, or write `open-responses: []` if that is intended",
            )
        } else if ends_limits || !(ends_open_limits || self.has_lower_rate_than(Some(other))) {
            Inside::Intended
        } else if self.limits_everyone() && !other.limits.is_empty() && !other.limits_everyone() {
            Inside::Lost("add a limit without `scopes` here, for all other clients")
        } else if has_other_purpose && !other.names_limits {
            Inside::Lost("repeat its `limits` here, or write `limits: []` if that is intended")
        } else {
            Inside::NeedsMethod
        }
    }

    fn exception_for(&self, path: &PathPattern) -> String {
        format!(
            "add a policy for exactly {} with the `limits` that it should have",
            path.as_str()
        )
    }
}

impl PathPolicy {
    /// A policy for all requests that limits nothing.
    pub(crate) fn unlimited(name: &str) -> Self {
        Self {
            place: String::new(),
            path: name.to_owned(),
            pattern: PathPattern::parse("/{*rest}").expect("the pattern is valid"),
            hosts: HostPatterns::default(),
            methods: Vec::new(),
            limits: Vec::new(),
            open_responses: None,
            pool: None,
            is_critical: false,
            permits_jobs: false,
            names_limits: false,
            check: RuleCheck::default(),
        }
    }

    /// The entries of `open-responses`.
    pub(crate) fn open_limits(&self) -> &[OpenLimitSettings] {
        self.open_responses.as_deref().unwrap_or_default()
    }

    fn has_lower_rate_than(&self, other: Option<&Self>) -> bool {
        let others = other.map_or(&[][..], |other| &other.limits);
        let is_kept = |own| others.iter().any(|other| other.implies(own));
        !self.limits.iter().all(is_kept)
    }

    fn limits_everyone(&self) -> bool {
        self.limits.iter().any(|limit| limit.scopes.is_empty())
    }

    /// The name in errors and metrics, such as `POST /users`.
    pub(crate) fn label(&self) -> String {
        let methods: Vec<&str> = self.methods.iter().map(Method::as_str).collect();
        let path = self.hosts.qualify(&self.path);
        match methods.is_empty() {
            true => path,
            false => format!("{} {path}", methods.join(",")),
        }
    }
}
