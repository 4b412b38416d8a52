//! [`RedisLimiter`]: counts the requests for shared limits in Redis.
//!
//! A gateway remembers the results of Redis, and goes on from them while Redis does not answer. Redis then
//! goes on from the gateway's count. So neither change gives a client a second quota.

use std::{sync::Arc, time::Duration};

use catena_app::App;
use catena_redis::{Redis, Script};
use catena_telemetry::metrics::prometheus::IntCounter;

use super::{LimitExceeded, Quota, RateLimit, client::ClientKey};

/// The generic cell rate algorithm (GCRA) for all shared limits of a request.
///
/// All times are in microseconds. Each key belongs to a client and a limit, and its value is the
/// time at which the whole burst is allowed again.
///
/// - Arguments, for each key: the time between two requests, the burst, and the time that the gateway
///   knows to be used.
/// - Results, for each key: how long the client must wait for this limit, and the time until the
///   whole burst is allowed again.
///
/// The request is counted only if the client need not wait for any limit.
const GCRA: &str = r"
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local is_allowed = true
local used, result = {}, {}
local function save(i)
    local ttl = math.max(math.ceil(used[i] / 1000), 1000)
    redis.call('SET', KEYS[i], string.format('%.2f', now + used[i]), 'PX', ttl)
end
for i, key in ipairs(KEYS) do
    local interval, burst = tonumber(ARGV[3 * i - 2]), tonumber(ARGV[3 * i - 1])
    -- A value that is not a number is replaced.
    local full_from = tonumber(redis.pcall('GET', key)) or now
    used[i] = math.max(full_from - now, tonumber(ARGV[3 * i]))
    -- The clock of the server was set back. With the old value, the client would be refused until
    -- the clock has reached its earlier time.
    if used[i] > burst * interval then
        used[i] = burst * interval
        save(i)
    end
    local wait = used[i] - (burst - 1) * interval
    -- Less than a microsecond is a rounding error.
    if wait < 1 then wait = 0 else is_allowed = false end
    result[2 * i - 1] = math.ceil(wait)
    result[2 * i] = math.ceil(used[i])
end
if is_allowed then
    for i in ipairs(KEYS) do
        used[i] = used[i] + tonumber(ARGV[3 * i - 2])
        save(i)
        result[2 * i] = math.floor(used[i])
    end
end
return result
";

/// Added to the number of remaining requests before it is rounded down, because the times are not
/// exact.
const ROUNDING: f64 = 0.01;

/// Subtracted from the gateway's count. Otherwise the duration of each call would be counted as used.
const LATENCY_MARGIN: Duration = Duration::from_millis(100);

/// Counts the requests for shared limits in Redis. Clones share the connection.
#[derive(Clone)]
pub(crate) struct RedisLimiter {
    redis: Redis,
    script: Arc<Script>,
    /// The common prefix of all keys.
    prefix: Arc<str>,
    /// Requests whose shared limits were checked without Redis.
    fallbacks: IntCounter,
}

impl RedisLimiter {
    pub(crate) fn new(redis: Redis, app: &App) -> Self {
        let fallbacks = app.metrics().counter(
            "catena_policy_redis_fallbacks_total",
            "Requests whose shared limits were checked without Redis, because it did not answer.",
        );
        Self {
            redis,
            script: Arc::new(Script::new(GCRA)),
            prefix: format!("catena/{}/limits/", app.namespace()).into(),
            fallbacks: fallbacks
                .expect("a process has one gateway, which registers the metric once"),
        }
    }

    /// Counts a request for these shared limits, if all of them allow it. Each limit comes with the
    /// client that the request is counted for. Returns the remaining quota of the strictest limit,
    /// or `None` if Redis does not answer.
    pub(super) async fn check(
        &self,
        limits: &[(&RateLimit, ClientKey)],
    ) -> Option<Result<Quota, LimitExceeded>> {
        let keys = limits.iter().filter_map(|(limit, client)| {
            let name = limit.shared()?.name();
            Some(format!("{}{name}/{client:016x}", self.prefix))
        });

        let arguments = limits.iter().flat_map(|(limit, client)| {
            let settings = limit.settings();
            let interval = micros(settings.rate.interval());
            let used = limit.limiter.used(client).saturating_sub(LATENCY_MARGIN);
            [
                interval.to_string(),
                settings.burst.to_string(),
                used.as_micros().to_string(),
            ]
        });
        let (keys, arguments) = (keys.collect::<Vec<_>>(), arguments.collect::<Vec<_>>());
        let result = self.redis.run(&self.script, &keys, &arguments).await;
        let decision = result.and_then(|result| decision(limits, &result));
        if decision.is_none() {
            self.fallbacks.inc();
        }
        decision
    }
}

/// Interprets the result of the script.
fn decision(
    limits: &[(&RateLimit, ClientKey)],
    result: &[i64],
) -> Option<Result<Quota, LimitExceeded>> {
    let duration = |micros: i64| Duration::from_micros(micros.try_into().unwrap_or(0));
    let (times, _) = result.as_chunks::<2>();
    for ((limit, client), [_wait, used]) in limits.iter().zip(times) {
        limit.limiter.set_used(client, duration(*used));
    }

    let results = limits.iter().map(|(limit, _)| *limit).zip(times);
    let results = results.map(|(limit, [wait, used])| (limit, duration(*wait), duration(*used)));
    let exceeded = results.clone().filter(|(_, wait, _)| !wait.is_zero());
    let exceeded = exceeded.inspect(|(limit, ..)| limit.count_refused());
    if let Some((limit, wait, used)) = exceeded.max_by_key(|(_, wait, _)| *wait) {
        let quota = quota(limit, used);
        return Some(Err(LimitExceeded { quota, wait }));
    }
    let allowed = results.inspect(|(limit, ..)| limit.count_allowed());
    let quotas = allowed.map(|(limit, _, used)| quota(limit, used));
    quotas.min_by_key(|quota| quota.remaining).map(Ok)
}

/// What is left of a limit. `used` is the time until the whole burst is allowed again.
fn quota(limit: &RateLimit, used: Duration) -> Quota {
    let settings = limit.settings();
    let used_requests = micros(used) / micros(settings.rate.interval());
    let remaining = f64::from(settings.burst.get()) - used_requests + ROUNDING;
    Quota {
        burst: settings.burst.get(),
        remaining: remaining as u32,
        reset: used,
    }
}

/// Microseconds, but never 0, because the result is used as a divisor.
fn micros(time: Duration) -> f64 {
    time.as_nanos().max(1) as f64 / 1000.0
}
