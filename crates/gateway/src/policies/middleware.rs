//! [`Policies`]: the middleware.

use std::{pin::pin, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use axum::{body::Body, response::IntoResponse};
use catena_app::App;
use catena_middleware::{chain::RouteRules, path::PathRules, protocol::Protocol};
use catena_redis::Redis;
use http::{Method, Request, Response};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    limits::{Exchange, RedisLimiter, SharedLimits},
    metrics::PolicyMetrics,
    policy::{Policy, RateLimited},
    settings::{PathPolicy, PolicySettings},
    shedding::LoadShedder,
};

/// The name of the policy for paths without one.
const OTHERS: &str = "other paths";

/// The pause of a job that was refused because of overload.
const JOB_PAUSE: Duration = Duration::from_secs(1);

/// Overload protection. Clones share its state.
#[derive(Clone)]
pub struct Policies(Arc<Inner>);

struct Inner {
    metrics: PolicyMetrics,
    /// The policies in effect. Locked while they are replaced.
    current: Mutex<Current>,
    table: ArcSwap<PathRules<Arc<Policy>>>,
    /// The policy of paths that are not in the table.
    others: Arc<Policy>,
    /// The limits of all policies that are shared with other gateways.
    shared_limits: SharedLimits,
    /// Counts the requests for the shared limits, if the gateways use Redis.
    redis: Option<RedisLimiter>,
    shedder: Arc<LoadShedder>,
    _cpu_follower: AbortOnDropHandle<()>,
}

/// The policies in effect.
#[derive(Default)]
struct Current {
    settings: PolicySettings,
    policies: Vec<Arc<Policy>>,
}

impl Policies {
    /// Creates the middleware without policies. A process can have only one. With `redis`, requests
    /// for shared limits are counted there.
    pub(crate) fn new(app: &App, redis: Option<Redis>) -> Self {
        let metrics = PolicyMetrics::register(&app.metrics())
            .expect("a process has one gateway, which registers the metrics once");
        let others = PathPolicy {
            path: OTHERS.to_owned(),
            ..PathPolicy::default()
        };
        let shared_limits = SharedLimits::default();
        start_exchange(app, shared_limits.clone());
        let shedder = Arc::new(LoadShedder::new());
        let cpu_follower = tokio::spawn(shedder.clone().follow_cpu());
        Self(Arc::new(Inner {
            current: Mutex::default(),
            table: ArcSwap::from_pointee(table(&PolicySettings::default(), &[])),
            others: Arc::new(Policy::new(&others, None, None, &metrics)),
            metrics,
            shared_limits,
            redis: redis.map(|redis| RedisLimiter::new(redis, app)),
            shedder,
            _cpu_follower: AbortOnDropHandle::new(cpu_follower),
        }))
    }

    /// Uses these settings from the next request on. Limits whose settings have not changed keep
    /// their state.
    pub(crate) fn apply(&self, settings: &PolicySettings) {
        let mut current = self.0.current.lock();
        if current.settings == *settings {
            return;
        }
        self.0.shedder.set(settings.load_shedding);
        let policies = settings.paths.iter().map(|path| {
            let name = path.name();
            let previous = current.policies.iter().find(|known| known.name() == name);
            let previous = previous.map(Arc::as_ref);
            let redis = self.0.redis.as_ref();
            Arc::new(Policy::new(path, previous, redis, &self.0.metrics))
        });
        let policies: Vec<_> = policies.collect();
        self.0.table.store(Arc::new(table(settings, &policies)));
        let shared = policies.iter().flat_map(|policy| policy.limits().shared());
        let shared = shared.cloned().collect();
        self.0.shared_limits.store(Arc::new(shared));
        *current = Current {
            settings: settings.clone(),
            policies,
        };
    }

    /// The policy for a request.
    pub(crate) fn find(&self, request: &Request<Body>) -> Arc<Policy> {
        self.find_for_path(request.method(), request.uri().path())
    }

    /// The policy that also applies to a request for another service, because its path has encoded
    /// slashes, which the service may treat as plain ones. `None` if it is `policy`.
    pub(crate) fn find_with_slashes_decoded(
        &self,
        request: &Request<Body>,
        policy: &Arc<Policy>,
    ) -> Option<Arc<Policy>> {
        let path = RouteRules::path_with_plain_slashes(request)?;
        let second = self.find_for_path(request.method(), &path);
        (!Arc::ptr_eq(&second, policy)).then_some(second)
    }

    fn find_for_path(&self, method: &Method, path: &str) -> Arc<Policy> {
        let table = self.0.table.load();
        let found = table.find(method, path);
        found.unwrap_or(&self.0.others).clone()
    }

    /// Runs the handler of a request, if its policy allows that.
    pub(crate) async fn protect<F>(
        &self,
        policy: Arc<Policy>,
        request: Request<Body>,
        handler: impl FnOnce(Request<Body>) -> F,
    ) -> Response<Body>
    where
        F: Future<Output = Response<Body>>,
    {
        let protocol = Protocol::of(&request);
        let counted = match policy.count_in_redis(&request) {
            Some(future) => future.await,
            None => policy.count(&request),
        };
        let (result, quota) = match counted {
            Ok(quota) => (policy.admit(&self.0.shedder).await, quota),
            Err(RateLimited { error, quota }) => (Err(error), Some(quota)),
        };
        let mut response = match result {
            Ok(admission) => {
                let handler = pin!(handler(request));
                admission.run(handler).await
            }
            Err(error) => protocol.error_response(error),
        };
        if let Some(quota) = quota {
            quota.write(response.headers_mut());
        }
        response
    }

    /// Whether a request can run as a job. It cannot if an encoded slash makes a second policy apply,
    /// because a job is checked against only one policy.
    pub(crate) fn permits_job(&self, request: &Request<Body>) -> bool {
        let policy = self.find(request);
        policy.permits_jobs() && self.find_with_slashes_decoded(request, &policy).is_none()
    }

    /// Accepts a request as a job, if it is within the rate limits. It needs no worker yet.
    pub(crate) async fn accept_job<F>(
        &self,
        request: Request<Body>,
        accept: impl FnOnce(Request<Body>) -> F,
    ) -> Response<Body>
    where
        F: Future<Output = Response<Body>>,
    {
        let policy = self.find(&request);
        let counted = match policy.count_in_redis(&request) {
            Some(future) => future.await,
            None => policy.count(&request),
        };
        let (mut response, quota) = match counted {
            Ok(quota) => (accept(request).await, quota),
            Err(RateLimited { error, quota }) => (error.into_response(), Some(quota)),
        };
        if let Some(quota) = quota {
            quota.write(response.headers_mut());
        }
        response
    }

    /// Runs the handler of a job. If the gateway is overloaded, the job waits. It was counted for
    /// the rate limits when it was accepted.
    pub(crate) async fn run_job<F>(
        &self,
        request: Request<Body>,
        handler: impl FnOnce(Request<Body>) -> F,
    ) -> F::Output
    where
        F: Future,
    {
        let admission = loop {
            // The settings can change while the job waits.
            let policy = self.find(&request);
            if let Ok(admission) = policy.wait_for_admission(&self.0.shedder).await {
                break admission;
            }
            sleep(JOB_PAUSE).await;
        };
        admission.run(handler(request)).await
    }
}

/// Exchanges the demand for shared limits with other gateways, until the gateway closes.
fn start_exchange(app: &App, limits: SharedLimits) {
    let exchange = Exchange::new(app.kv(), app.namespace(), limits);
    let task = AbortOnDropHandle::new(tokio::spawn(exchange.run(app.closing())));
    app.on_stop(async {
        if let Err(error) = task.await {
            tracing::error!(%error, "the task that shares limits with other gateways has failed");
        }
    });
}

/// `policies` are those of the paths in the settings, in the same order.
fn table(settings: &PolicySettings, policies: &[Arc<Policy>]) -> PathRules<Arc<Policy>> {
    let mut table = PathRules::default();
    for (path, policy) in settings.paths.iter().zip(policies) {
        let is_valid = table.insert(&path.path, path.methods.clone(), policy.clone());
        debug_assert!(is_valid, "the settings are validated");
    }
    table
}
