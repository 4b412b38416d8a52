//! Rate limits, and limits of open responses.
//!
//! - `limit.rs`: one limit, and the `RateLimit` headers;
//! - `shared/`: limits that all gateways share;
//! - `redis_limiter.rs`: counts the requests for shared limits in Redis, if the gateways use it;
//! - `open_responses.rs`: limits of the responses that are open at the same time;
//! - `client.rs`: which requests are counted together.

mod client;
mod limit;
mod open_responses;
mod redis_limiter;
mod shared;

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use catena_app::Identity;
use catena_middleware::client_address::known_client;
use futures_util::future::BoxFuture;
use http::Request;

use super::settings::{LimitBy, LimitSettings};
use client::ClientKey;
use limit::CountedRequest;
pub(crate) use limit::{Quota, RateLimit};
pub(crate) use open_responses::{OpenLimit, Place, Places, hold_during};
pub(crate) use redis_limiter::RedisLimiter;
pub(crate) use shared::{Exchange, SharedLimit, SharedLimits};

/// The rate limits of a policy. A request must be within all of them.
pub(crate) struct RateLimits {
    limits: Vec<Arc<RateLimit>>,
    /// Counts the requests for shared limits. `None` if the policy has no shared limits, or if the
    /// gateway does not use Redis.
    redis: Option<RedisLimiter>,
}

/// The error for a request that exceeds a limit.
pub(crate) struct LimitExceeded {
    pub(crate) quota: Quota,
    /// How long the client has to wait.
    pub(crate) wait: Duration,
}

impl RateLimits {
    /// With `redis`, requests for shared limits are counted there.
    pub(crate) fn new(limits: Vec<Arc<RateLimit>>, redis: Option<&RedisLimiter>) -> Self {
        let has_shared = limits.iter().any(|limit| limit.shared().is_some());
        Self {
            redis: redis.filter(|_| has_shared).cloned(),
            limits,
        }
    }

    /// The limit with these settings.
    pub(crate) fn find(&self, settings: &LimitSettings) -> Option<&Arc<RateLimit>> {
        let mut limits = self.limits.iter();
        limits.find(|limit| limit.settings() == settings)
    }

    /// The limits that all gateways share.
    pub(crate) fn shared(&self) -> impl Iterator<Item = &Arc<SharedLimit>> {
        self.limits.iter().filter_map(|limit| limit.shared())
    }

    /// The limits for a request. The first `scopes` that its token has select its limits, in place of
    /// those without `scopes`. A limit `by: route` protects the upstream, so nothing replaces it.
    fn select<'a>(&'a self, request: &Request<Body>) -> impl Iterator<Item = &'a RateLimit> {
        let extensions = request.extensions();
        let has_scope = |scope: &String| {
            extensions
                .get()
                .is_some_and(|user: &Identity| user.has_scope(scope))
        };
        let mut tiers = self
            .limits
            .iter()
            .map(|limit| limit.settings().scopes.as_slice());
        let tier = tiers
            .find(|scopes| scopes.iter().any(has_scope))
            .unwrap_or_default();

        self.limits.iter().map(Arc::as_ref).filter(move |limit| {
            let LimitSettings {
                scopes, by, exempt, ..
            } = limit.settings();
            let is_exempt = exempt.iter().any(|network| {
                known_client(extensions).is_some_and(|client| network.contains(client))
            });
            !is_exempt && (scopes == tier || (scopes.is_empty() && *by == LimitBy::Route))
        })
    }

    /// Counts a request. Returns the remaining quota of the strictest limit, if there are limits. A
    /// refused request counts towards none of them.
    pub(crate) fn check(&self, request: &Request<Body>) -> Result<Option<Quota>, LimitExceeded> {
        let mut check = LimitCheck::new(self.limits.len());
        for limit in self.select(request) {
            check.count(limit, limit.settings().client(request));
        }
        check.finish()
    }

    /// Like [`check`](Self::check), but counts the request in Redis for shared limits. `None` if
    /// there are no shared limits or the gateway does not use Redis: call `check` then.
    pub(crate) fn check_in_redis(
        &self,
        request: &Request<Body>,
    ) -> Option<BoxFuture<'_, Result<Option<Quota>, LimitExceeded>>> {
        let redis = self.redis.as_ref()?;
        let limits = self
            .select(request)
            .map(|limit| (limit, limit.settings().client(request)));
        Some(Box::pin(check_in_redis(redis, limits.collect())))
    }
}

/// Counts a request for limits, each with the client that the request is counted for.
async fn check_in_redis(
    redis: &RedisLimiter,
    limits: Vec<(&RateLimit, ClientKey)>,
) -> Result<Option<Quota>, LimitExceeded> {
    let (shared, local): (Vec<_>, Vec<_>) = limits
        .into_iter()
        .partition(|(limit, _)| limit.shared().is_some());
    let mut check = LimitCheck::new(local.len());
    for (limit, client) in local {
        check.count(limit, client);
    }

    if check.exceeded.is_some() || shared.is_empty() {
        return check.finish();
    }

    let mut shared_quota = None;
    match redis.check(&shared).await {
        Some(Ok(quota)) => shared_quota = Some(quota),
        Some(Err(exceeded)) => check.refuse(exceeded),
        // Redis does not answer, so the gateway uses its share of each limit.
        None => {
            for (limit, client) in shared {
                check.count(limit, client);
            }
        }
    }

    let quotas = check.finish()?.into_iter().chain(shared_quota);
    Ok(quotas.min_by_key(|quota| quota.remaining))
}

/// Checks a request against several limits, one after the other.
struct LimitCheck<'a> {
    allowed: Vec<(&'a RateLimit, ClientKey, CountedRequest)>,
    /// The exceeded limit with the longest wait.
    exceeded: Option<LimitExceeded>,
}

impl<'a> LimitCheck<'a> {
    fn new(capacity: usize) -> Self {
        Self {
            allowed: Vec::with_capacity(capacity),
            exceeded: None,
        }
    }

    /// Counts the request for a limit, if the limit allows it.
    fn count(&mut self, limit: &'a RateLimit, client: ClientKey) {
        match limit.check(client) {
            Ok(counted) => self.allowed.push((limit, client, counted)),
            Err(exceeded) => self.refuse(exceeded),
        }
    }

    /// Records that a limit refuses the request.
    fn refuse(&mut self, exceeded: LimitExceeded) {
        let longest = self.exceeded.as_ref().map(|other| other.wait);
        if longest.is_none_or(|longest| exceeded.wait > longest) {
            self.exceeded = Some(exceeded);
        }
    }

    /// Returns the remaining quota of the strictest limit. If a limit was exceeded, the request
    /// counts towards none of them.
    fn finish(self) -> Result<Option<Quota>, LimitExceeded> {
        if let Some(exceeded) = self.exceeded {
            for (limit, client, counted) in &self.allowed {
                limit.refund(*client, counted);
            }
            return Err(exceeded);
        }
        let quotas = self.allowed.iter().map(|(limit, _, counted)| {
            limit.count_allowed();
            counted.quota
        });
        Ok(quotas.min_by_key(|quota| quota.remaining))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use catena_middleware::observe::Peer;
    use catena_telemetry::metrics::Registry;
    use serde_json::json;

    use super::*;
    use crate::policies::metrics::PolicyMetrics;

    fn limits(settings: serde_json::Value) -> RateLimits {
        let settings: Vec<LimitSettings> = serde_json::from_value(settings).unwrap();
        let metrics = PolicyMetrics::register(&Registry::new().unwrap()).unwrap();
        let limits = settings.into_iter();
        let limits = limits.map(|settings| Arc::new(RateLimit::new("test", settings, &metrics)));
        RateLimits::new(limits.collect(), None)
    }

    fn request(address: &str, key: &str) -> Request<Body> {
        let mut request = Request::new(Body::empty());
        let address: SocketAddr = address.parse().unwrap();
        request.extensions_mut().insert(Peer(address));
        if !key.is_empty() {
            request.headers_mut().insert("x-key", key.parse().unwrap());
        }
        request
    }

    #[test]
    fn the_strictest_limit_answers() {
        let limits = limits(json!([
            {"rate": "100/h", "burst": 3, "by": "route"},
            {"rate": "10/h", "burst": 1},
        ]));
        let (ann, bob) = (request("192.0.2.1:1", ""), request("192.0.2.2:1", ""));
        let remaining = |request: &Request<Body>| {
            let result = limits.check(request).map_err(|exceeded| exceeded.wait);
            result.map(|quota| quota.unwrap().remaining)
        };
        assert_eq!(remaining(&ann), Ok(0));

        // Refused requests do not use up the limit of the route.
        for _ in 0..5 {
            let wait = remaining(&ann).unwrap_err();
            assert!(wait > Duration::from_secs(300), "{wait:?}");
        }
        assert_eq!(remaining(&bob), Ok(0));
        assert_eq!(remaining(&request("192.0.2.3:1", "")), Ok(0));

        let wait = remaining(&request("192.0.2.4:1", "")).unwrap_err();
        assert!(wait <= Duration::from_secs(36), "{wait:?}");
    }

    #[test]
    fn clients_are_distinguished_by_the_selected_property() {
        let by_key = json!([{"rate": "1/h", "by": {"header": "x-key"}}]);
        let by_address = json!(["1/h"]);
        for (settings, first, second, is_same) in [
            (&by_key, ("192.0.2.1:1", "a"), ("192.0.2.2:1", "a"), true),
            (&by_key, ("192.0.2.1:1", "a"), ("192.0.2.1:1", "b"), false),
            (&by_key, ("192.0.2.1:1", ""), ("192.0.2.1:2", ""), true),
            (&by_key, ("192.0.2.1:1", ""), ("192.0.2.2:1", ""), false),
            (&by_address, ("192.0.2.1:1", ""), ("192.0.2.1:2", "a"), true),
            (&by_address, ("192.0.2.1:1", ""), ("192.0.2.2:1", ""), false),
            (
                &by_address,
                ("[2001:db8::1]:1", ""),
                ("[2001:db8::2]:1", ""),
                true,
            ),
            (
                &by_address,
                ("[2001:db8::1]:1", ""),
                ("[2001:db8:0:1::1]:1", ""),
                false,
            ),
            (
                &by_address,
                ("[::ffff:192.0.2.1]:1", ""),
                ("192.0.2.1:1", ""),
                true,
            ),
        ] {
            let limits = limits(settings.clone());
            assert!(limits.check(&request(first.0, first.1)).is_ok());
            let refused = limits.check(&request(second.0, second.1)).is_err();
            assert_eq!(refused, is_same, "{settings}: {first:?}, {second:?}");
        }
    }

    #[test]
    fn requests_without_limits_have_no_quota() {
        let quota = limits(json!([])).check(&request("192.0.2.1:1", ""));
        assert!(quota.is_ok_and(|quota| quota.is_none()));
    }
}
