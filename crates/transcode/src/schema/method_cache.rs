//! [`MethodCache`]: the gRPC methods of a service, which are read by reflection.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use catena_middleware::{
    Transport,
    error::{Error, Result, reasons},
};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use super::{methods::Methods, reflection};

/// The shortest time between two reads of the descriptors of a service.
const READ_INTERVAL: Duration = Duration::from_secs(5);

/// The shortest time between two comparisons of the instances, which take time for each instance.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Time limit of the first read, and of waiting for a read by another request.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit of the next reads. It is short, because the cached methods can be used instead.
const NEXT_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Reads the gRPC methods of a service by reflection, and keeps them in memory.
pub(crate) struct MethodCache {
    /// The name of the service, for the log.
    service: String,
    transport: Transport,
    /// Returns a number that changes with the instances of the service.
    instances: Box<dyn Fn() -> u64 + Send + Sync>,
    cached: ArcSwapOption<CachedMethods>,
    /// Locked while the methods are read.
    reading: Mutex<()>,
}

#[derive(Clone)]
struct CachedMethods {
    methods: Arc<Methods>,
    read_at: Instant,
    /// Until this time, the methods are used without a look at the instances.
    check_at: Instant,
    /// The result of `MethodCache::instances` when the methods were read.
    instances: u64,
}

impl MethodCache {
    pub(crate) fn new(
        service: &str,
        transport: Transport,
        instances: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        Self {
            service: service.to_owned(),
            transport,
            instances: Box::new(instances),
            cached: ArcSwapOption::empty(),
            reading: Mutex::new(()),
        }
    }

    /// Returns the cached methods. Reads them again if the instances of the service have changed.
    pub(crate) async fn get(&self) -> Result<Arc<Methods>> {
        if let Some(cached) = &*self.cached.load()
            && Instant::now() < cached.check_at
        {
            return Ok(cached.methods.clone());
        }
        Box::pin(self.check()).await
    }

    async fn check(&self) -> Result<Arc<Methods>> {
        let Some(cached) = self.last_read() else {
            return self.refresh().await;
        };
        let Ok(_reading) = self.reading.try_lock() else {
            // Another request is reading them.
            return Ok(cached.methods);
        };

        // A read can have ended just before the lock was taken.
        let cached = self.last_read().unwrap_or(cached);
        if cached.instances != (self.instances)() {
            return self.read().await;
        }

        Ok(self.store(CachedMethods {
            check_at: Instant::now() + CHECK_INTERVAL,
            ..cached
        }))
    }

    /// Reads the methods again. This is for requests whose method is not in the cache.
    pub(crate) async fn refresh(&self) -> Result<Arc<Methods>> {
        // Without this limit, requests for a service that does not respond would wait for the
        // failed reads of all requests before them.
        let reading = timeout(FIRST_READ_TIMEOUT, self.reading.lock()).await;
        let _reading = reading.map_err(|_late| Error::of(&reasons::DEADLINE_EXCEEDED))?;
        self.read().await
    }

    /// Reads the methods, unless they were read a few seconds ago. If that fails, the cached
    /// methods stay in use.
    async fn read(&self) -> Result<Arc<Methods>> {
        let limit = match self.last_read() {
            Some(cached) if cached.is_recent() => return Ok(cached.methods),
            Some(_) => NEXT_READ_TIMEOUT,
            None => FIRST_READ_TIMEOUT,
        };

        let instances = (self.instances)();
        let pool = match timeout(limit, reflection::read(&self.transport)).await {
            Ok(pool) => pool.map_err(Error::from),
            Err(_late) => Err(Error::of(&reasons::DEADLINE_EXCEEDED)),
        };
        let cached = match (pool, self.last_read()) {
            (Ok(pool), _) => CachedMethods {
                // A service without reflection has an empty list of methods.
                methods: Arc::new(Methods::new(pool.unwrap_or_default())),
                read_at: Instant::now(),
                check_at: Instant::now() + READ_INTERVAL,
                instances,
            },
            (Err(error), Some(cached)) => {
                tracing::warn!(
                    service = self.service.as_str(),
                    %error,
                    "cannot read the gRPC descriptors of a service again"
                );
                CachedMethods {
                    read_at: Instant::now(),
                    check_at: Instant::now() + READ_INTERVAL,
                    ..cached
                }
            }
            (Err(error), None) => return Err(error),
        };
        Ok(self.store(cached))
    }

    fn store(&self, cached: CachedMethods) -> Arc<Methods> {
        let methods = cached.methods.clone();
        self.cached.store(Some(Arc::new(cached)));
        methods
    }

    fn last_read(&self) -> Option<CachedMethods> {
        self.cached.load().as_deref().cloned()
    }
}

impl CachedMethods {
    fn is_recent(&self) -> bool {
        self.read_at.elapsed() < READ_INTERVAL
    }
}
