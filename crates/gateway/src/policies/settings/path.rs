//! [`PathPolicy`]: how the requests of a path are served.

use std::{num::NonZeroUsize, thread};

use catena_middleware::{
    admit::target::normalize,
    path::{HostPatterns, Methods, PathPattern, RuleCheck},
};
use catena_util::de::{invalid, value};
use http::Method;
use serde::{Deserialize, Deserializer};

use super::LimitSettings;
use crate::{
    invalid::{method_names, table},
    routing::RESERVED_PATHS,
};

/// The default length of a queue.
const QUEUE: usize = 1024;

/// The longest queue. Each request in it needs memory for its headers.
const QUEUE_MAX: usize = 65_536;

/// The default number of workers for each CPU. Handlers mostly wait for other services.
const WORKERS_PER_CPU: usize = 2;

/// How the requests of a path are served. By default, nothing is limited.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PathPolicy {
    /// A pattern such as `/users/{id}` or `/files/{*rest}`.
    pub(crate) path: String,
    pub(crate) hosts: HostPatterns,
    /// The methods to which the policy applies. If empty, it applies to all methods.
    pub(crate) methods: Vec<Method>,
    pub(crate) limits: Vec<LimitSettings>,
    /// The pool that serves the requests, if there is one.
    pub(crate) pool: Option<PoolSettings>,
    /// Whether the requests are refused last while the CPU is overloaded.
    pub(crate) is_critical: bool,
    /// Whether clients can let the requests run in the background, with `Prefer: respond-async`.
    pub(crate) permits_jobs: bool,
    /// The same text for all paths that match the same requests.
    pub(crate) shape: String,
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
    path: String,
    #[serde(default, alias = "host")]
    hosts: HostPatterns,
    #[serde(default, deserialize_with = "method_names")]
    methods: Vec<String>,
    #[serde(default)]
    serve: Serve,
    #[serde(default)]
    limits: Vec<LimitSettings>,
    #[serde(default, deserialize_with = "workers")]
    workers: Option<NonZeroUsize>,
    queue: Option<usize>,
    #[serde(default)]
    critical: bool,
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
        match (self.serve, self.limits.is_empty()) {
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
            return Err(invalid("a path such as /users/{id} or /files/{*rest}"));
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

        let refuses_requests = pool.is_some() || !fields.limits.is_empty();
        if refuses_requests && RESERVED_PATHS.contains(&pattern.as_str()) {
            check.warn("path", "this path is always served: remove its policy");
        }

        Ok(Self {
            path: fields.path,
            hosts: fields.hosts,
            methods,
            limits: fields.limits,
            pool,
            is_critical: fields.critical,
            permits_jobs: fields.respond_async,
            shape: pattern.shape(),
            check,
        })
    }
}

impl PathPolicy {
    /// The name in errors and metrics, such as `POST /users`.
    pub(crate) fn name(&self) -> String {
        let methods: Vec<&str> = self.methods.iter().map(Method::as_str).collect();
        let path = self.hosts.qualify(&self.path);
        match methods.is_empty() {
            true => path,
            false => format!("{} {path}", methods.join(",")),
        }
    }
}
