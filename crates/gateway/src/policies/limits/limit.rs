//! [`RateLimit`]: one rate limit.

use std::{sync::Arc, time::Duration};

use catena_middleware::rate_limit::RateLimiter;
use catena_telemetry::metrics::prometheus::IntCounter;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::{LimitExceeded, client::ClientKey, shared::SharedLimit};
use crate::policies::{metrics::PolicyMetrics, settings::LimitSettings};

const LIMIT: HeaderName = HeaderName::from_static("ratelimit-limit");
const REMAINING: HeaderName = HeaderName::from_static("ratelimit-remaining");
const RESET: HeaderName = HeaderName::from_static("ratelimit-reset");

/// A rate limit, with the state of its clients.
pub(crate) struct RateLimit {
    settings: LimitSettings,
    pub(super) limiter: RateLimiter<ClientKey>,
    shared: Option<Arc<SharedLimit>>,
    allowed: IntCounter,
    refused: IntCounter,
}

/// What a client may still use of a limit, for the `RateLimit` headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quota {
    /// How many requests are allowed at once.
    pub(crate) burst: u32,
    /// How many of them are left.
    pub(crate) remaining: u32,
    /// How long it takes until all of them are allowed again.
    pub(crate) reset: Duration,
}

/// A request that a limit has allowed and counted.
pub(super) struct CountedRequest {
    pub(super) quota: Quota,
    /// How many requests it was counted as: more than one if this gateway has only a share of the
    /// limit.
    weight: f64,
}

impl RateLimit {
    /// `policy` is the name of the policy.
    pub(crate) fn new(policy: &str, settings: LimitSettings, metrics: &PolicyMetrics) -> Self {
        let name = settings.to_string();
        let counter = |result| {
            let labels = [policy, &name, result];
            metrics.limits.with_label_values(&labels)
        };

        let interval = settings.rate.interval();
        let shared = settings.is_shared.then(|| {
            let gateways = metrics.gateways.with_label_values(&[policy, &name]);
            let name = format!("{policy}: {}", settings.shared_name());
            Arc::new(SharedLimit::new(name, interval, gateways))
        });

        Self {
            limiter: RateLimiter::new(settings.burst, interval),
            shared,
            allowed: counter("allowed"),
            refused: counter("refused"),
            settings,
        }
    }

    pub(super) fn settings(&self) -> &LimitSettings {
        &self.settings
    }

    /// The shares of the gateways, if the limit is shared.
    pub(crate) fn shared(&self) -> Option<&Arc<SharedLimit>> {
        self.shared.as_ref()
    }

    /// Counts a request of a client, if it is allowed.
    pub(super) fn check(&self, client: ClientKey) -> Result<CountedRequest, LimitExceeded> {
        let burst = self.settings.burst.get();
        let interval = self.settings.rate.interval();
        let quota = |remaining, reset| Quota {
            burst,
            remaining,
            reset,
        };

        let share = self.shared.as_ref();
        let share = share.map_or(1.0, |shared| shared.count(client));
        match self.limiter.check(&client) {
            Ok(remaining) => {
                // If this gateway has a quarter of the limit, each request counts four times.
                let weight = 1.0 / share;
                let additional = weight - 1.0;
                if additional > 0.0 {
                    self.limiter.charge(&client, additional);
                }
                let left = (f64::from(remaining) - additional).max(0.0) * share;
                let used = f64::from(burst - remaining) + additional;
                let quota = quota(left as u32, interval.mul_f64(used));
                Ok(CountedRequest { quota, weight })
            }
            Err(wait) => {
                self.count_refused();
                if let Some(shared) = &self.shared {
                    shared.on_refusal(client);
                }
                // After the wait, one request is allowed.
                let quota = quota(0, wait + interval * (burst - 1));
                Err(LimitExceeded { quota, wait })
            }
        }
    }

    /// Reverses the counting of a request, because another limit has refused it.
    pub(super) fn refund(&self, client: ClientKey, allowed: &CountedRequest) {
        self.limiter.charge(&client, -allowed.weight);
    }

    /// Counts an allowed request in the metrics.
    pub(super) fn count_allowed(&self) {
        self.allowed.inc();
    }

    /// Counts a refused request in the metrics.
    pub(super) fn count_refused(&self) {
        self.refused.inc();
    }
}

impl Quota {
    /// Adds the headers `RateLimit-Limit`, `RateLimit-Remaining` and `RateLimit-Reset`.
    pub(crate) fn write(self, headers: &mut HeaderMap) {
        let seconds = self.reset.as_secs() + u64::from(self.reset.subsec_nanos() > 0);
        headers.insert(LIMIT, HeaderValue::from(self.burst));
        headers.insert(REMAINING, HeaderValue::from(self.remaining));
        headers.insert(RESET, HeaderValue::from(seconds));
    }
}
