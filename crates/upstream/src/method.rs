//! [`MethodState`]: the state of the calls to one method of a service. Over HTTP, that is a method such
//! as `GET`, for all paths.

use std::sync::Arc;

use catena_registry::ServiceName;

use super::{
    concurrency_limit::ConcurrencyLimit,
    metrics::Counters,
    response_cache::ResponseCache,
    settings::{MethodSettings, ServiceSettings},
    state::{Breakers, Budget, Clock, Latencies},
};

/// The settings of a method, and the state of its calls. When the settings change, it is replaced
/// by a new `MethodState`, which shares the parts of the state whose settings are the same.
pub(super) struct MethodState {
    pub(super) name: Arc<str>,
    pub(super) settings: MethodSettings,
    pub(super) service: ServiceState,
    pub(super) breakers: Arc<Breakers>,
    pub(super) latencies: Arc<Latencies>,
    /// The last good responses, if the settings have a fallback.
    pub(super) cache: Option<Arc<ResponseCache>>,
    pub(super) counters: Arc<Counters>,
}

/// The state that the methods of a service share.
#[derive(Clone)]
pub(super) struct ServiceState {
    pub(super) name: ServiceName,
    pub(super) clock: Clock,
    pub(super) limit: Option<Arc<ConcurrencyLimit>>,
    pub(super) stream_limit: Option<Arc<ConcurrencyLimit>>,
    pub(super) retry_budget: Arc<Budget>,
    pub(super) hedge_budget: Arc<Budget>,
}

impl MethodState {
    pub(super) fn new(name: &Arc<str>, settings: MethodSettings, service: &ServiceState) -> Self {
        Self {
            name: name.clone(),
            service: service.clone(),
            breakers: Arc::new(Breakers::new(settings.breaker)),
            latencies: Arc::new(Latencies::new()),
            cache: settings.fallback.map(ResponseCache::new).map(Arc::new),
            counters: Arc::default(),
            settings,
        }
    }

    pub(super) fn with_settings(&self, settings: MethodSettings, service: &ServiceState) -> Self {
        let new = Self::new(&self.name, settings, service);
        Self {
            breakers: match settings.breaker == self.settings.breaker {
                true => self.breakers.clone(),
                false => new.breakers,
            },
            cache: match settings.fallback == self.settings.fallback {
                true => self.cache.clone(),
                false => new.cache,
            },
            latencies: self.latencies.clone(),
            counters: self.counters.clone(),
            ..new
        }
    }
}

impl ServiceState {
    pub(super) fn new(name: &ServiceName, settings: &ServiceSettings) -> Self {
        Self {
            name: name.clone(),
            clock: Clock::start(),
            limit: settings.concurrency().map(ConcurrencyLimit::new),
            stream_limit: settings.streams().map(ConcurrencyLimit::new),
            retry_budget: Arc::new(Budget::for_retries()),
            hedge_budget: Arc::new(Budget::for_hedges()),
        }
    }

    /// The same state with other limits. Calls in progress only count towards the old limits.
    pub(super) fn with_limits(&self, settings: &ServiceSettings) -> Self {
        Self {
            limit: settings.concurrency().map(ConcurrencyLimit::new),
            stream_limit: settings.streams().map(ConcurrencyLimit::new),
            ..self.clone()
        }
    }
}
