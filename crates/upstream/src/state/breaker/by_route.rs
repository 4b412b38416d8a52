//! [`Breakers`]: the circuit breakers of one method of a service.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use quick_cache::sync::Cache;

use super::{Breaker, BreakerState};
use crate::settings::BreakerSettings;

/// The most routes whose breakers a method keeps. Beyond that, a rarely used route starts anew.
const ROUTES_MAX: usize = 10_000;

/// The circuit breakers of a method. Each route of a gateway has its own, because one path of an
/// application can fail while the others work.
pub(crate) struct Breakers {
    settings: BreakerSettings,
    without_route: Arc<Breaker>,
    /// By the name of the route, so that a breaker stays open when routes are published.
    by_route: OnceLock<Cache<Arc<str>, Arc<Breaker>>>,
}

impl Breakers {
    pub(crate) fn new(settings: BreakerSettings) -> Self {
        Self {
            without_route: Arc::new(Breaker::new(&settings)),
            by_route: OnceLock::new(),
            settings,
        }
    }

    /// The breaker for the calls of a route, or for those without a route.
    pub(crate) fn of(&self, route: Option<Arc<str>>) -> Arc<Breaker> {
        let Some(route) = route else {
            return self.without_route.clone();
        };
        let by_route = self.by_route.get_or_init(|| Cache::new(ROUTES_MAX));
        by_route.get(&route).unwrap_or_else(|| {
            // If two first calls meet, the outcome of one is not counted.
            let breaker = Arc::new(Breaker::new(&self.settings));
            by_route.insert(route, breaker.clone());
            breaker
        })
    }

    /// The state of the breaker that refuses most.
    pub(crate) fn state(&self, now: Duration) -> BreakerState {
        let of_routes = self.by_route.get().into_iter().flat_map(Cache::iter);
        of_routes
            .map(|(_route, breaker)| breaker.state(now))
            .fold(self.without_route.state(now), Ord::max)
    }
}
