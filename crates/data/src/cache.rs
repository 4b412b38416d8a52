//! [`Cache`]: values in memory, with Redis as an optional second level.

use std::{sync::Arc, time::Duration};

use catena_middleware::error::{Error, Result};
use catena_redis::Redis;
use catena_telemetry::trace::{Attribute, Kind, Operation, Span};
use catena_util::task::spawn;
use futures_util::future::BoxFuture;
use tokio::{sync::Mutex, time::Instant};

use crate::{millis, now_ms};

/// The most keys in memory.
const KEYS_MAX: usize = 10_000;

/// The largest value that is cached. With [`KEYS_MAX`], it limits the memory.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// After a failed load of a key, how long the cache waits before it loads that key again.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// How long a value is kept for the case that its source fails.
const STALE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Caches the values of a source, and the fact that a key has none.
///
/// Concurrent calls for a key share one load. While the source fails, the last value is returned for
/// up to a day, marked as stale. There is no invalidation: a value is reloaded only after it expires.
#[derive(Debug)]
pub struct Cache {
    fresh_for: Duration,
    slots: quick_cache::sync::Cache<String, Arc<Mutex<Slot>>>,
    /// With the prefix of this cache's keys.
    redis: Option<(Redis, String)>,
}

/// The result of [`Cache::get`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cached {
    /// `None` if the source has no such key.
    pub value: Option<Vec<u8>>,
    /// Whether the value has expired, and the source fails.
    pub is_stale: bool,
}

#[derive(Debug, Default)]
struct Slot {
    /// The time of the load in milliseconds since 1970, and its result.
    entry: Option<(i64, Option<Vec<u8>>)>,
    failure: Option<(Instant, Error)>,
}

impl Cache {
    /// A cache in memory, whose values expire after `fresh_for`.
    pub fn new(fresh_for: Duration) -> Self {
        Self {
            fresh_for,
            slots: quick_cache::sync::Cache::new(KEYS_MAX),
            redis: None,
        }
    }

    /// Shares the values with other processes through Redis, under keys with this prefix. While Redis
    /// does not answer, the cache works without it.
    #[must_use]
    pub fn with_redis(mut self, redis: Redis, prefix: &str) -> Self {
        self.redis = Some((redis, prefix.to_owned()));
        self
    }

    /// Returns the value of a key. `load` is only polled if there is no fresh value, and needs a time
    /// limit of its own. An error with a status below 500 is the caller's fault: it is returned, and
    /// changes nothing.
    pub async fn get(
        &self,
        key: &str,
        load: BoxFuture<'_, Result<Option<Vec<u8>>>>,
    ) -> Result<Cached> {
        let slot = self
            .slots
            .get_or_insert_with(key, || Ok::<_, Error>(Arc::default()))?;
        // The wait for another caller's load is not the cache's latency.
        let mut slot = slot.lock().await;
        let name = node_name();
        let lookup = self.trace("GET", &name);

        let found = self.find(key, &mut slot).await;
        if let Some(lookup) = lookup {
            if let Some(span) = lookup.span() {
                span.set("cache.hit", Attribute::Boolean(found.is_some()));
            }
            lookup.finish(None);
        }
        if let Some(found) = found {
            return found;
        }

        match load.await {
            Ok(value) => {
                let is_small = value
                    .as_ref()
                    .is_none_or(|value| value.len() <= VALUE_BYTES_MAX);
                slot.entry = is_small.then(|| (now_ms(), value.clone()));
                self.write_shared(key, &slot);
                let is_stale = false;
                Ok(Cached { value, is_stale })
            }
            Err(error) if error.code() < 500 => Err(error),
            Err(error) => {
                slot.failure = Some((Instant::now(), error.clone()));
                slot.younger_than(STALE_MAX, true).ok_or(error)
            }
        }
    }

    /// Stores a value that the caller has just written to the source.
    pub fn set(&self, key: &str, value: Vec<u8>) {
        let name = node_name();
        let write = self.trace("SET", &name);
        let slot = Slot {
            entry: (value.len() <= VALUE_BYTES_MAX).then(|| (now_ms(), Some(value))),
            failure: None,
        };
        self.write_shared(key, &slot);
        self.slots
            .insert(key.to_owned(), Arc::new(Mutex::new(slot)));
        if let Some(write) = write {
            write.finish(None);
        }
    }

    /// The result without a load, if there is one.
    async fn find(&self, key: &str, slot: &mut Slot) -> Option<Result<Cached>> {
        if let Some(fresh) = slot.younger_than(self.fresh_for, false) {
            return Some(Ok(fresh));
        }
        if let Some((at, error)) = &slot.failure
            && at.elapsed() < PAUSE_AFTER_FAILURE
        {
            return Some(
                slot.younger_than(STALE_MAX, true)
                    .ok_or_else(|| error.clone()),
            );
        }
        self.read_shared(key, slot).await;
        slot.younger_than(self.fresh_for, false).map(Ok)
    }

    /// Begins a span. It does not have the key, which can be a secret.
    fn trace<'a>(&self, command: &str, name: &'a str) -> Option<Operation<'a>> {
        let operation = Operation::start(Kind::Cache, name, "")?;
        if let Some(span) = operation.span() {
            let system = if self.redis.is_some() {
                "redis"
            } else {
                "memory"
            };
            span.set_name(&format!("{command} cache"));
            span.set("db.system.name", system.into());
        }
        Some(operation)
    }

    /// In Redis, a value follows the time of its load, as a big-endian `i64`.
    async fn read_shared(&self, key: &str, slot: &mut Slot) {
        if let Some((redis, prefix)) = &self.redis
            && let Some(shared) = redis.get(&format!("{prefix}{key}")).await
            && let Some((loaded, value)) = shared.split_first_chunk()
        {
            let loaded = i64::from_be_bytes(*loaded);
            if slot.entry.as_ref().is_none_or(|(own, _)| *own < loaded) {
                slot.entry = Some((loaded, Some(value.to_vec())));
            }
        }
    }

    /// Missing keys are not shared, because clients could fill Redis with them.
    fn write_shared(&self, key: &str, slot: &Slot) {
        if let (Some((redis, prefix)), Some((loaded, Some(value)))) = (&self.redis, &slot.entry) {
            let (redis, key) = (redis.clone(), format!("{prefix}{key}"));
            let shared = [&loaded.to_be_bytes()[..], value].concat();
            // The call ends within a second.
            spawn(async move { redis.set(&key, &shared, STALE_MAX).await });
        }
    }
}

/// The name of the current service's caches in the topology.
fn node_name() -> String {
    let name = |span: Span| format!("cache:{}", span.tracer().origin().service());
    Span::current().map(name).unwrap_or_default()
}

impl Slot {
    fn younger_than(&self, age: Duration, is_stale: bool) -> Option<Cached> {
        let (loaded, value) = self.entry.as_ref()?;
        // A time in the future comes from a wrong clock.
        (now_ms().abs_diff(*loaded) < millis(age).cast_unsigned()).then(|| Cached {
            value: value.clone(),
            is_stale,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use catena_middleware::reasons;
    use futures_util::future::{FutureExt, join_all, ready};

    use super::*;

    #[tokio::test]
    async fn concurrent_calls_share_one_load_even_of_a_missing_key() {
        let (cache, loads) = (Cache::new(STALE_MAX), AtomicU32::new(0));
        let load = || async {
            loads.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            Ok(None)
        };
        let results = join_all((0..10).map(|_| cache.get("a", load().boxed()))).await;
        assert!(
            results
                .into_iter()
                .all(|result| result.unwrap().value.is_none())
        );
        assert_eq!(loads.into_inner(), 1);
    }

    #[tokio::test]
    async fn only_a_failure_of_the_source_gives_a_stale_value() {
        let cache = Cache::new(Duration::ZERO);
        let get = |key, result| cache.get(key, ready(result).boxed());
        let failure = |reason| Err(Error::of(reason));
        assert!(!get("a", Ok(Some(vec![1]))).await.unwrap().is_stale);
        let refused = get("a", failure(&reasons::UNAUTHENTICATED)).await;
        assert_eq!(refused.unwrap_err().code(), 401);
        let stale = get("a", failure(&reasons::UNAVAILABLE)).await.unwrap();
        assert_eq!((stale.value, stale.is_stale), (Some(vec![1]), true));
        let unknown = get("b", failure(&reasons::UNAVAILABLE)).await;
        assert_eq!(unknown.unwrap_err().code(), 503);
    }
}
