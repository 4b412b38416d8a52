//! [`Cache`]: values that clients share, and that are released when nobody uses them.

use std::{collections::HashMap, hash::Hash, sync::Arc, time::Duration};

use catena_middleware::error::{Error, Reason};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::Result;

/// How long a value stays after the last request for it. Clients that poll then find it in memory.
const IDLE_TIME: Duration = Duration::from_secs(600);

/// The shortest time between two searches for unused values, each of which visits all values.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// A limited number of values. A value is in use while a caller has its `Arc`.
pub(crate) struct Cache<K, V> {
    entries: Mutex<Entries<K, V>>,
    limit: usize,
    /// The error if there is no room for a value.
    full: &'static Reason,
}

struct Entries<K, V> {
    /// The values, with the time of the last request.
    values: HashMap<K, (Arc<V>, Instant)>,
    swept_at: Instant,
}

impl<K: Clone + Eq + Hash, V> Cache<K, V> {
    pub(crate) fn new(limit: usize, full: &'static Reason) -> Self {
        let entries = Entries {
            values: HashMap::new(),
            swept_at: Instant::now(),
        };
        Self {
            entries: Mutex::new(entries),
            limit,
            full,
        }
    }

    /// The value of a key, if it exists.
    pub(crate) fn get(&self, key: &K) -> Option<Arc<V>> {
        let mut entries = self.entries.lock();
        let (value, requested_at) = entries.values.get_mut(key)?;
        *requested_at = Instant::now();
        Some(value.clone())
    }

    /// The value of a key. `create` is called if there is none.
    pub(crate) fn get_or_create(
        &self,
        key: &K,
        create: impl FnOnce() -> Result<V>,
    ) -> Result<Arc<V>> {
        let now = Instant::now();
        let mut entries = self.entries.lock();
        if let Some((value, requested_at)) = entries.values.get_mut(key) {
            *requested_at = now;
            return Ok(value.clone());
        }

        if now >= entries.swept_at + SWEEP_INTERVAL {
            entries.swept_at = now;
            entries.values.retain(|_, (value, requested_at)| {
                Arc::strong_count(value) > 1 || now < *requested_at + IDLE_TIME
            });
        }
        if entries.values.len() >= self.limit {
            return Err(Error::of(self.full).into());
        }

        let value = Arc::new(create()?);
        entries.values.insert(key.clone(), (value.clone(), now));
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::TOO_MANY_SERVICES;

    #[tokio::test(start_paused = true)]
    async fn new_keys_are_refused_until_unused_values_are_released() {
        let cache = Cache::new(2, &TOO_MANY_SERVICES);
        let get = |key: u8| cache.get_or_create(&key, || Ok(())).ok();
        let _used = get(0).unwrap();
        assert!(get(1).is_some() && get(2).is_none());
        tokio::time::advance(IDLE_TIME).await;
        assert!(get(2).is_some());
        assert!(cache.get(&0).is_some() && cache.get(&1).is_none());
    }
}
