//! [`CallPlan`]: the settings of calls to a service, for a proxy that applies them in place of this crate.

use std::{collections::BTreeMap, time::Duration};

use catena_registry::balance::{Algorithm, Selector};

use super::{
    BreakerKind, IdempotencyLevel, ServiceSettings, Zones,
    method_name::{self, HTTP_METHODS},
};
use crate::{call::IDEMPOTENT_METHODS, hash_key::HashKey};

/// The settings of calls to a service, with all defaults applied.
#[derive(Clone, Debug, PartialEq)]
pub struct CallPlan {
    /// `None` for the default.
    pub algorithm: Option<Algorithm>,
    /// The part of a request that selects its instance.
    pub hash_key: Option<HashKey>,
    /// Whether instances in the caller's zone come first.
    pub prefers_zone: bool,
    /// The labels that an instance must have.
    pub labels: BTreeMap<String, String>,
    /// The entries with their weights. There is always an empty selector, for all other instances.
    pub split: Vec<(Selector, u32)>,
    /// The most calls at the same time; `None` for no limit.
    pub concurrency: Option<u32>,
    /// `None` if the breaker is off.
    pub breaker: Option<BreakerPlan>,
    /// The gRPC methods with settings of their own, those with a full name first.
    pub grpc: Vec<(String, MethodPlan)>,
    /// The HTTP methods whose settings differ from `other`.
    pub http: Vec<(Vec<&'static str>, MethodPlan)>,
    /// The settings of all other methods.
    pub other: MethodPlan,
    /// The keys that are set, and that a plan cannot express.
    pub unsupported: Vec<&'static str>,
}

/// When calls are refused.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BreakerPlan {
    /// The time over which calls are counted.
    pub window: Duration,
    /// With fewer calls in the window, none is refused.
    pub calls_min: u32,
    /// The share of failures from which calls are refused.
    pub failure_ratio: f64,
}

/// The settings of one method.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MethodPlan {
    /// Whether a call may be repeated.
    pub is_idempotent: bool,
    /// The most retries.
    pub retries: u32,
    /// The longest time of a call.
    pub timeout: Option<Duration>,
}

impl CallPlan {
    pub(super) fn new(settings: &ServiceSettings) -> Self {
        let plan = |name: &str| {
            let method = settings.method(name);
            MethodPlan {
                is_idempotent: method.idempotency != IdempotencyLevel::Unknown,
                retries: method.retries,
                timeout: method.timeout,
            }
        };

        // No method in the settings has this name.
        let (defaults, other) = (settings.method(" "), plan(" "));
        let mut http: Vec<(Vec<&str>, MethodPlan)> = Vec::new();
        for name in HTTP_METHODS {
            let mut method = plan(name);
            method.is_idempotent |= IDEMPOTENT_METHODS.iter().any(|it| it == name);
            match http.iter_mut().find(|(_, known)| *known == method) {
                Some((names, _)) => names.push(name),
                None if method == other => {}
                None => http.push((vec![name], method)),
            }
        }

        let names = settings.method_names();
        let mut names = Vec::from_iter(names.filter(|it| method_name::problem(it).is_none()));
        names.sort_by_key(|name| !name.contains('/'));

        let methods = || names.iter().map(|it| settings.method(it)).chain([defaults]);
        let unsupported = [
            ("hedge", methods().any(|it| it.is_hedged)),
            ("fallback", methods().any(|it| it.fallback.is_some())),
            (
                "methods.*.breaker",
                methods().any(|it| it.breaker != defaults.breaker),
            ),
            (
                "breaker: classic",
                defaults.breaker.kind == BreakerKind::Classic,
            ),
            ("subset", settings.subset().is_some_and(|size| size > 0)),
            (
                "hash-key: user",
                settings.hash_key() == Some(&HashKey::User),
            ),
        ];

        let breaker = defaults.breaker;
        Self {
            algorithm: settings.algorithm(),
            hash_key: settings.hash_key().cloned(),
            prefers_zone: settings.zones() == Zones::Prefer,
            labels: settings.labels(),
            split: match settings.split_entries() {
                [] => vec![(Selector::default(), 1)],
                entries => entries.to_vec(),
            },
            concurrency: settings.concurrency(),
            breaker: (breaker.kind != BreakerKind::Off).then_some(BreakerPlan {
                window: breaker.window,
                calls_min: breaker.calls_min,
                failure_ratio: breaker.failure_ratio,
            }),
            grpc: Vec::from_iter(names.iter().map(|name| ((*name).to_owned(), plan(name)))),
            http,
            other,
            unsupported: unsupported
                .iter()
                .filter(|it| it.1)
                .map(|it| it.0)
                .collect(),
        }
    }

    /// Adds the options in the service's key in the store, which are weaker.
    #[must_use]
    pub fn or(mut self, stored: &catena_registry::ServiceSettings) -> Self {
        self.algorithm = self.algorithm.or_else(|| stored.lb.as_ref()?.parse().ok());
        self.labels = stored
            .labels
            .clone()
            .into_iter()
            .chain(self.labels)
            .collect();
        self
    }
}
