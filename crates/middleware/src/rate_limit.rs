//! [`RateLimiter`]: limits how often something happens for each key, such as a client's address.
//!
//! It is a token bucket: a key may use its whole burst at once, and then as often as the rate
//! allows. The number of keys in memory is limited. A key that was removed to make room for others
//! starts with a full burst again.

use std::{
    hash::Hash,
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use governor::{
    Quota,
    clock::{Clock, MonotonicClock, Reference},
    middleware::StateInformationMiddleware,
    nanos::Nanos,
    state::StateStore,
};
use quick_cache::sync::Cache;

/// The most keys that are kept in memory.
const KEYS_MAX: usize = 100_000;

/// The state of a key that has not been used yet.
const UNUSED: u64 = u64::MAX;

/// Limits how often something happens for each key.
pub struct RateLimiter<K: Clone + Eq + Hash, C: Clock = MonotonicClock> {
    limiter: governor::RateLimiter<K, Keys<K>, C, StateInformationMiddleware>,
    /// The state that `limiter` uses.
    keys: Keys<K>,
    interval: Duration,
    /// The origin of the times in `keys`.
    started: C::Instant,
}

/// The state of each key: the time at which its bucket will be full, in nanoseconds. Clones share it.
#[derive(Clone)]
struct Keys<K>(Arc<Cache<K, Arc<AtomicU64>>>);

impl<K: Clone + Eq + Hash> StateStore for Keys<K> {
    type Key = K;

    fn measure_and_replace<T, F, E>(&self, key: &K, decide: F) -> Result<T, E>
    where
        F: Fn(Option<Nanos>) -> Result<(T, Nanos), E>,
    {
        let new = || Ok::<_, std::convert::Infallible>(Arc::new(AtomicU64::new(UNUSED)));
        let Ok(state) = self.0.get_or_insert_with(key, new);
        let mut current = state.load(Relaxed);
        loop {
            let known = (current != UNUSED).then(|| Nanos::from(current));
            let (decision, next) = decide(known)?;
            match state.compare_exchange_weak(current, next.into(), Relaxed, Relaxed) {
                Ok(_previous) => return Ok(decision),
                Err(changed) => current = changed,
            }
        }
    }
}

impl<K: Clone + Eq + Hash> RateLimiter<K> {
    /// Allows `burst` at once, and one more after each `interval`. An interval of zero is treated as
    /// the shortest one possible.
    pub fn new(burst: NonZeroU32, interval: Duration) -> Self {
        Self::with_clock(burst, interval, MonotonicClock)
    }

    /// Allows `count` at once, and as many per minute. 0 is treated as 1.
    pub fn per_minute(count: u32) -> Self {
        let count = NonZeroU32::new(count).unwrap_or(NonZeroU32::MIN);
        Self::new(count, Duration::from_secs(60) / count.get())
    }
}

impl<K: Clone + Eq + Hash, C: Clock> RateLimiter<K, C> {
    fn with_clock(burst: NonZeroU32, interval: Duration, clock: C) -> Self {
        let interval = interval.max(Duration::from_nanos(1));
        let quota = Quota::with_period(interval).expect("the interval is not zero");
        let keys = Keys(Arc::new(Cache::new(KEYS_MAX)));
        let quota = quota.allow_burst(burst);
        Self {
            started: clock.now(),
            limiter: governor::RateLimiter::new(quota, keys.clone(), clock),
            keys,
            interval,
        }
    }

    /// Counts one use of a key. Returns how many more are allowed at once, or how long the key has to
    /// wait.
    pub fn check(&self, key: &K) -> Result<u32, Duration> {
        match self.limiter.check_key(key) {
            Ok(state) => Ok(state.remaining_burst_capacity()),
            Err(refused) => Err(refused.wait_time_from(self.limiter.clock().now())),
        }
    }

    /// The time until a key has its whole burst again.
    pub fn used(&self, key: &K) -> Duration {
        match self.keys.0.get(key).map(|state| state.load(Relaxed)) {
            None | Some(UNUSED) => Duration::ZERO,
            Some(full_from) => Duration::from_nanos(full_from).saturating_sub(self.age()),
        }
    }

    /// Replaces [`used`](Self::used) with what was counted elsewhere.
    pub fn set_used(&self, key: &K, used: Duration) {
        let full_from = (self.age() + used).as_nanos() as u64;
        self.keys.0.insert(key.clone(), Arc::new(full_from.into()));
    }

    fn age(&self) -> Duration {
        self.limiter
            .clock()
            .now()
            .duration_since(self.started)
            .into()
    }

    /// Counts additional uses of a key after [`check`](Self::check) has allowed one. A negative number
    /// refunds uses.
    pub fn charge(&self, key: &K, uses: f64) {
        // The key was removed in the meantime, and starts again with a full burst.
        let Some(state) = self.keys.0.get(key) else {
            return;
        };
        let nanos = (self.interval.as_nanos() as f64 * uses) as i64;
        let charged = |full_from: u64| full_from.saturating_add_signed(nanos).min(UNUSED - 1);
        let mut current = state.load(Relaxed);
        while current != UNUSED
            && let Err(changed) =
                state.compare_exchange_weak(current, charged(current), Relaxed, Relaxed)
        {
            current = changed;
        }
    }
}

impl<K: Clone + Eq + Hash, C: Clock> std::fmt::Debug for RateLimiter<K, C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RateLimiter").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use governor::clock::FakeRelativeClock;
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    /// The generic cell rate algorithm (GCRA), as it is defined: a use is allowed if
    /// `max(full_from, now) + interval - now <= burst * interval`.
    struct Reference {
        burst: u64,
        interval: u64,
        /// By key, in nanoseconds.
        full_from: HashMap<u8, u64>,
    }

    impl Reference {
        fn check(&mut self, key: u8, now: u64) -> Result<u32, u64> {
            let full_from = self.full_from.entry(key).or_default();
            let next = (*full_from).max(now) + self.interval;
            let latest = now + self.burst * self.interval;
            if next > latest {
                return Err(next - latest);
            }
            *full_from = next;
            Ok(((latest - next) / self.interval) as u32)
        }
    }

    #[test]
    fn decisions_are_those_of_the_algorithm() {
        for seed in 0..50 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let burst = NonZeroU32::new(rng.random_range(1..20)).unwrap();
            let interval = Duration::from_nanos(rng.random_range(1..1_000_000));
            let clock = FakeRelativeClock::default();
            let limiter = RateLimiter::with_clock(burst, interval, clock.clone());
            let mut reference = Reference {
                burst: burst.get().into(),
                interval: interval.as_nanos() as u64,
                full_from: HashMap::new(),
            };

            let mut now = 0;
            for step in 0..2000 {
                // On average, about as many uses as are allowed for three keys.
                let pause = rng.random_range(0..=reference.interval * 2 / 3);
                clock.advance(Duration::from_nanos(pause));
                now += pause;
                let key = rng.random_range(0..3);
                let expected = reference.check(key, now).map_err(Duration::from_nanos);
                assert_eq!(limiter.check(&key), expected, "seed {seed}, step {step}");
            }
        }
    }

    #[test]
    fn uses_can_be_charged_and_taken_back() {
        let clock = FakeRelativeClock::default();
        let burst = NonZeroU32::new(10).unwrap();
        let limiter = RateLimiter::with_clock(burst, Duration::from_secs(1), clock);
        // There is nothing to charge for a key that was never used.
        limiter.charge(&"a", 5.0);
        assert_eq!(limiter.check(&"a"), Ok(9));
        limiter.charge(&"a", 2.5);
        assert_eq!(limiter.check(&"a"), Ok(5));
        limiter.charge(&"a", -2.0);
        assert_eq!(limiter.check(&"a"), Ok(6));
        limiter.charge(&"a", 16.5);
        assert_eq!(limiter.check(&"a"), Err(Duration::from_secs(11)));
    }

    #[test]
    fn each_key_has_a_burst_of_its_own() {
        let limiter = RateLimiter::new(NonZeroU32::new(2).unwrap(), Duration::from_secs(3600));
        assert_eq!(limiter.check(&"a"), Ok(1));
        assert_eq!(limiter.check(&"a"), Ok(0));
        let wait = limiter.check(&"a").unwrap_err();
        assert!(wait > Duration::from_secs(3000) && wait <= Duration::from_secs(3600));
        assert_eq!(limiter.check(&"b"), Ok(1));
    }

    #[test]
    fn a_key_may_continue_after_the_interval() {
        let limiter = RateLimiter::new(NonZeroU32::MIN, Duration::from_millis(20));
        assert_eq!(limiter.check(&1), Ok(0));
        while let Err(wait) = limiter.check(&1) {
            std::thread::sleep(wait);
        }
    }
}
