//! The cache with a real Redis. Calls of Redis time out on a busy machine, so they are repeated.

use std::time::Duration;

use anyhow::Result;
use catena_data::{Cache, Redis};
use catena_middleware::{Error, reasons};
use framework::{case, programs::RedisServer, wait_until};
use futures_util::{FutureExt, future::ready};

use crate::{Backend, Case, TIMEOUT};

pub(crate) const CASES: &[Case] = &[case!(caches_share_values_through_redis_and_work_without_it)];

/// The value of the key, and whether it is stale. Without `source`, the source fails.
async fn get(cache: &Cache, source: Option<&str>) -> Option<(String, bool)> {
    let loaded = source.map(|value| Some(value.into()));
    let load = ready(loaded.ok_or_else(|| Error::of(&reasons::UNAVAILABLE)));
    let cached = cache.get("key", load.boxed()).await.ok()?;
    Some((String::from_utf8(cached.value?).ok()?, cached.is_stale))
}

async fn caches_share_values_through_redis_and_work_without_it(_: &Backend) -> Result<()> {
    let Some(mut server) = RedisServer::start("the cache with Redis").await? else {
        return Ok(());
    };
    let redis = Redis::connect(&server.url())?;
    let cache = |fresh_for, prefix| Cache::new(fresh_for).with_redis(redis.clone(), prefix);
    let (hour, value) = (Duration::from_secs(3600), |text: &str, is_stale| {
        (text.to_owned(), is_stale)
    });
    let shared = wait_until("another cache has the value", TIMEOUT, async || {
        get(&cache(hour, "a/"), Some("first")).await;
        get(&cache(hour, "a/"), None).await
    });
    assert_eq!(shared.await?, value("first", false));
    let expired = async || get(&cache(Duration::ZERO, "a/"), None).await;
    let stale = wait_until("Redis has a stale value", TIMEOUT, expired).await?;
    assert_eq!(stale, value("first", true));
    assert_eq!(get(&cache(hour, "b/"), None).await, None);

    server.kill();
    let alone = cache(hour, "a/");
    assert_eq!(
        get(&alone, Some("second")).await,
        Some(value("second", false))
    );
    assert_eq!(get(&alone, None).await, Some(value("second", false)));
    Ok(())
}
