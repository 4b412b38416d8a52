//! [`Policies`]: the middleware.

use std::{collections::HashMap, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use axum::body::Body;
use catena_app::App;
use catena_middleware::{
    Result,
    long_requests::RELEASE_ADMISSION,
    path::{Spelling, host},
};
use catena_redis::Redis;
use catena_util::task::spawn;
use http::Request;
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    Admission, PolicyTable,
    limits::{Exchange, Places, Quota, RedisLimiter, SharedLimits},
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
    /// The settings in effect. Locked while they are replaced.
    settings: Mutex<PolicySettings>,
    current: ArcSwap<Current>,
    /// The policy of paths that are not in the table.
    others: Arc<Policy>,
    /// The limits of all policies that are shared with other gateways.
    shared_limits: SharedLimits,
    /// Counts the requests for the shared limits, if the gateways use Redis.
    redis: Option<RedisLimiter>,
    shedder: Arc<LoadShedder>,
    _cpu_follower: AbortOnDropHandle<()>,
}

/// One version of the policies. It is stored with the routes of the same settings, and a request has it as an
/// extension. So no request gets a new route without its new limit.
#[derive(Clone)]
pub(crate) struct PolicyVersion(Arc<Current>);

/// The policies in effect.
#[derive(Default)]
struct Current {
    table: PolicyTable,
    /// In the order of the settings.
    policies: Vec<Arc<Policy>>,
}

impl Policies {
    /// Creates the middleware without policies. A process can have only one. With `redis`, requests
    /// for shared limits are counted there.
    pub(crate) fn new(app: &App, redis: Option<Redis>) -> Self {
        RELEASE_ADMISSION.get_or_init(|| Admission::release_current);
        let metrics = PolicyMetrics::register(&app.metrics())
            .expect("a process has one gateway, which registers the metrics once");
        let others = PathPolicy::unlimited(OTHERS);
        let shared_limits = SharedLimits::default();
        start_exchange(app, shared_limits.clone());

        let shedder = Arc::new(LoadShedder::new());
        let cpu_follower = spawn(shedder.clone().follow_cpu());
        Self(Arc::new(Inner {
            settings: Mutex::default(),
            current: ArcSwap::default(),
            others: Arc::new(Policy::new(&others, None, None, &metrics)),
            metrics,
            shared_limits,
            redis: redis.map(|redis| RedisLimiter::new(redis, app)),
            shedder,
            _cpu_follower: AbortOnDropHandle::new(cpu_follower),
        }))
    }

    /// Prepares the policies of these settings; `None` if there are none, and load shedding is off. Limits
    /// whose settings have not changed keep their state.
    pub(crate) fn apply(&self, settings: &PolicySettings) -> Option<PolicyVersion> {
        self.replace(settings);
        let has_any = !settings.paths.is_empty() || settings.load_shedding;
        has_any.then(|| PolicyVersion(self.0.current.load_full()))
    }

    fn replace(&self, settings: &PolicySettings) {
        let mut in_effect = self.0.settings.lock();
        if *in_effect == *settings {
            return;
        }
        self.0.shedder.set(settings.load_shedding);

        let current = self.0.current.load_full();
        let known = current.policies.iter();
        let known = HashMap::<_, _>::from_iter(known.map(|policy| (policy.name(), &**policy)));
        let policies = settings.paths.iter().map(|path| {
            let previous = known.get(path.label().as_str()).copied();
            let redis = self.0.redis.as_ref();
            Arc::new(Policy::new(path, previous, redis, &self.0.metrics))
        });
        let policies: Vec<_> = policies.collect();

        let shared = policies.iter().flat_map(|policy| policy.limits().shared());
        let shared = shared.cloned().collect();
        self.0.shared_limits.store(Arc::new(shared));

        let table = PolicyTable::new(settings);
        self.0.current.store(Arc::new(Current { table, policies }));
        in_effect.clone_from(settings);
    }

    /// The policies for a request; `None` if there are no policies, and load shedding is off. Fails if
    /// services could read the request in too many ways.
    pub(crate) fn find(&self, request: &Request<Body>) -> Result<Option<RequestPolicies<'_>>> {
        let Some(PolicyVersion(current)) = request.extensions().get() else {
            return Ok(None);
        };

        let (own, further) = current.table.of_request(request)?;
        let further = further
            .into_iter()
            .map(|index| current.policies[index].clone());
        Ok(Some(RequestPolicies {
            own: self.policy_at(current, own),
            further: further.collect(),
            shedder: &self.0.shedder,
        }))
    }

    fn policy_at(&self, current: &Current, index: Option<usize>) -> Arc<Policy> {
        index
            .map_or(&self.0.others, |index| &current.policies[index])
            .clone()
    }

    /// Waits until a job may run, however long the gateway is overloaded.
    pub(crate) fn wait_for_admission<'a>(
        &'a self,
        request: &Request<Body>,
    ) -> impl Future<Output = Admission> + use<'a> {
        // The future must not borrow the request, whose body cannot be shared between threads.
        let method = request.method().clone();
        let path = request.uri().path().to_owned();
        let host = host(request).unwrap_or_default();

        async move {
            loop {
                // The settings can change while the job waits.
                let current = self.0.current.load_full();
                let index = current
                    .table
                    .of_spelling(&Spelling::new(&method, &path), &host)
                    .next();
                let policy = self.policy_at(&current, index);
                if let Ok(admission) = policy.wait_for_admission(&self.0.shedder).await {
                    return admission;
                }
                sleep(JOB_PAUSE).await;
            }
        }
    }
}

/// The policies that apply to one request.
pub(crate) struct RequestPolicies<'a> {
    own: Arc<Policy>,
    /// The policies of the other ways in which a service may read the request.
    further: Vec<Arc<Policy>>,
    shedder: &'a Arc<LoadShedder>,
}

impl RequestPolicies<'_> {
    fn all(&self) -> impl Iterator<Item = &Arc<Policy>> {
        std::iter::once(&self.own).chain(&self.further)
    }

    /// Counts the request. `quota` gets what is left of the limits, also if the request is refused.
    #[allow(
        clippy::needless_pass_by_ref_mut,
        reason = "a shared body would make the future not Send"
    )]
    pub(crate) async fn limit_rate(
        &self,
        request: &mut Request<Body>,
        quota: &mut Option<Quota>,
    ) -> Result<()> {
        for policy in self.all() {
            let counted = match policy.count_in_redis(request) {
                Some(future) => future.await,
                None => policy.count(request),
            };
            match counted {
                Ok(left) => *quota = quota.or(left),
                Err(RateLimited { error, quota: left }) => {
                    *quota = Some(left);
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Whether the request can run as a job. It cannot if a second policy applies, because a job is
    /// checked against only one.
    pub(crate) fn permit_jobs(&self) -> bool {
        self.own.permits_jobs() && self.further.is_empty()
    }

    /// Names the current request after its policy, unless it has a route.
    pub(crate) fn name_request(&self) {
        if let Some(context) = catena_middleware::RequestContext::current() {
            context.set_route(self.own.path());
        }
    }

    /// Counts the response as open. `None` if no policy limits the open responses.
    pub(crate) fn take_places(&self, request: &Request<Body>) -> Result<Option<Places>> {
        let mut places = Vec::new();
        for policy in self.all() {
            places.extend(policy.take_places(request)?);
        }
        Ok((!places.is_empty()).then(|| Arc::new(places)))
    }

    /// Waits until the request may run. If it opens a WebSocket, that keeps the `places`.
    pub(crate) async fn admit(&self, places: Option<Places>) -> Result<Admission> {
        let mut admission = self.own.admit(self.shedder).await?;
        admission.places = places;
        for policy in &self.further {
            admission.further.push(policy.admit(self.shedder).await?);
        }
        Ok(admission)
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
