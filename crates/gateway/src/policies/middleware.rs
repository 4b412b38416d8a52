//! [`Policies`]: the middleware.

use std::{future::ready, mem, pin::pin, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use axum::{body::Body, response::IntoResponse};
use catena_app::App;
use catena_middleware::{
    Result,
    admit::target::normalize,
    long_requests::RELEASE_ADMISSION,
    path::{PathPattern, PathRules, Spelling, host},
    protocol::Protocol,
};
use catena_redis::Redis;
use catena_util::task::spawn;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    Admission,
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

type BoxedHandler<'a> = Box<dyn FnOnce(Request<Body>) -> BoxFuture<'a, Response<Body>> + Send + 'a>;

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
        RELEASE_ADMISSION.get_or_init(|| Admission::release_current);
        let metrics = PolicyMetrics::register(&app.metrics())
            .expect("a process has one gateway, which registers the metrics once");
        let others = PathPolicy {
            path: OTHERS.to_owned(),
            ..PathPolicy::default()
        };
        let shared_limits = SharedLimits::default();
        start_exchange(app, shared_limits.clone());

        let shedder = Arc::new(LoadShedder::new());
        let cpu_follower = spawn(shedder.clone().follow_cpu());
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

    /// Whether there are no policies, and load shedding is off.
    pub(crate) fn admits_everything(&self) -> bool {
        !self.0.shedder.is_on() && self.0.table.load().is_empty()
    }

    /// The policy for a request.
    pub(crate) fn find(&self, request: &Request<Body>) -> Arc<Policy> {
        let table = self.0.table.load();
        let found = table
            .find_ranked(&Spelling::of(request), |policy| host_rank(policy, request))
            .next();
        found.unwrap_or(&self.0.others).clone()
    }

    /// The policies that apply in addition to `policy`, because a service may read the request in
    /// another way. Fails if there are too many such ways.
    pub(crate) fn find_further(
        &self,
        request: &Request<Body>,
        policy: &Arc<Policy>,
    ) -> Result<Vec<Arc<Policy>>> {
        let table = self.0.table.load();
        let mut further: Vec<Arc<Policy>> = Vec::new();
        if table.is_empty() {
            return Ok(further);
        }
        let spellings = Spelling::others(request, table.has_capitals())?;
        let rank = |policy: &Arc<Policy>| host_rank(policy, request);
        for found in spellings
            .iter()
            .flat_map(|other| table.find_ranked(other, rank))
        {
            let is_same = |known: &Arc<Policy>| Arc::ptr_eq(known, found);
            if !is_same(policy) && !further.iter().any(is_same) {
                further.push(found.clone());
            }
        }
        Ok(further)
    }

    /// Runs the handler of a request, if `policy` and the result of
    /// [`find_further`](Self::find_further) allow that. The future is boxed, so that those of all other
    /// requests stay small.
    pub(crate) fn protect_with_further<'a, F>(
        &'a self,
        policy: Arc<Policy>,
        further: Result<Vec<Arc<Policy>>>,
        request: Request<Body>,
        handler: impl FnOnce(Request<Body>) -> F + Send + 'a,
    ) -> BoxFuture<'a, Response<Body>>
    where
        F: Future<Output = Response<Body>> + Send + 'a,
    {
        let further = match further {
            Ok(further) => further,
            Err(error) => return Box::pin(ready(Protocol::of(&request).error_response(error))),
        };
        let mut handler: BoxedHandler<'a> = Box::new(|request| Box::pin(handler(request)));
        for policy in further.into_iter().chain([policy]) {
            handler = Box::new(move |mut request| {
                Box::pin(async move { self.protect(policy, &mut request, handler).await })
            });
        }
        handler(request)
    }

    /// Runs the handler of a request, if its policy allows that.
    pub(crate) async fn protect<F>(
        &self,
        policy: Arc<Policy>,
        request: &mut Request<Body>,
        handler: impl FnOnce(Request<Body>) -> F,
    ) -> Response<Body>
    where
        F: Future<Output = Response<Body>>,
    {
        let protocol = Protocol::of(request);
        let counted = match policy.count_in_redis(request) {
            Some(future) => future.await,
            None => policy.count(request),
        };
        let (result, quota) = match counted {
            Ok(quota) => (policy.admit(&self.0.shedder).await, quota),
            Err(RateLimited { error, quota }) => (Err(error), Some(quota)),
        };

        let mut response = match result {
            Ok(admission) => {
                let handler = pin!(handler(mem::take(request)));
                admission.run(handler).await
            }
            Err(error) => protocol.error_response(error),
        };
        if let Some(quota) = quota {
            quota.write(response.headers_mut());
        }
        response
    }

    /// Whether a request can run as a job. It cannot if another spelling makes a second policy apply,
    /// because a job is checked against only one policy.
    pub(crate) fn permits_job(&self, request: &Request<Body>) -> bool {
        let policy = self.find(request);
        let further = || self.find_further(request, &policy);
        policy.permits_jobs() && further().is_ok_and(|further| further.is_empty())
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

fn host_rank(policy: &Policy, request: &Request<Body>) -> Option<usize> {
    match policy.hosts.is_empty() {
        true => Some(0),
        false => policy.hosts.rank(&host(request)?),
    }
}

/// Exchanges the demand for shared limits with other gateways, until the gateway closes.
fn start_exchange(app: &App, limits: SharedLimits) {
    let exchange = Exchange::new(app.kv(), app.namespace(), limits);
    let task = AbortOnDropHandle::new(spawn(exchange.run(app.closing())));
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
        let pattern =
            PathPattern::parse(&normalize(&path.path)).expect("the settings are validated");
        table.push(&pattern, path.methods.clone(), policy.clone());
    }
    table
}
