//! [`MethodCache`]: the gRPC methods of a service, which are read by reflection.

use std::{sync::Arc, time::Duration};

use catena_middleware::{
    Transport,
    error::{Error, Result, reasons},
};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, timeout},
};

use super::{methods::Methods, reflection};

/// The shortest time between two reads of the descriptors of a service.
const READ_INTERVAL: Duration = Duration::from_secs(5);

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
    cached: watch::Sender<Option<CachedMethods>>,
    /// Locked while the methods are read.
    reading: Mutex<()>,
}

#[derive(Clone)]
struct CachedMethods {
    methods: Arc<Methods>,
    read_at: Instant,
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
            cached: watch::Sender::new(None),
            reading: Mutex::new(()),
        }
    }

    /// Returns the cached methods. Reads them again if the instances of the service have changed.
    pub(crate) async fn get(&self) -> Result<Arc<Methods>> {
        let Some(cached) = self.last_read() else {
            return self.refresh().await;
        };
        if cached.is_recent() || cached.instances == (self.instances)() {
            return Ok(cached.methods);
        }
        match self.reading.try_lock() {
            Ok(_reading) => self.read().await,
            // Another request is reading them.
            Err(_) => Ok(cached.methods),
        }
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
                    ..cached
                }
            }
            (Err(error), None) => return Err(error),
        };
        let methods = cached.methods.clone();
        self.cached.send_replace(Some(cached));
        Ok(methods)
    }

    fn last_read(&self) -> Option<CachedMethods> {
        self.cached.borrow().clone()
    }
}

impl CachedMethods {
    fn is_recent(&self) -> bool {
        self.read_at.elapsed() < READ_INTERVAL
    }
}
