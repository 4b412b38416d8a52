//! Limits and headers for requests that stay open: event streams, WebSockets and long polls.

use std::{
    sync::{Arc, LazyLock, OnceLock},
    time::Duration,
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    error::{Error, Result, reasons},
    serve::connections_max,
};

/// Interval of messages that keep idle connections open and detect disconnected clients.
pub const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Response headers that tell proxies to pass on each event at once. nginx would collect events in
/// a buffer, and others would compress them.
pub const UNBUFFERED: [(&str, &str); 2] = [
    ("x-accel-buffering", "no"),
    ("cache-control", "no-cache, no-transform"),
];

/// Limits the requests that stay open, in the whole process. Each can occupy a connection, so a
/// quarter of the connections is left for other requests.
static PERMITS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| Arc::new(Semaphore::new(connections_max() / 4 * 3)));

/// A resource that a request keeps for as long as it stays open.
pub type Kept = Arc<dyn Send + Sync>;

/// Releases the worker and the counters that the current request occupies, and returns the rest. The
/// gateway's policies set it; a program without them has nothing to release.
pub static RELEASE_ADMISSION: OnceLock<fn() -> Option<Kept>> = OnceLock::new();

/// Counts a request as one that stays open, until it is dropped.
pub struct Permit {
    _of_process: OwnedSemaphorePermit,
    _of_policies: Option<Kept>,
}

/// Counts the current request as one that stays open, until the permit is dropped. Also releases
/// the admission of the request, so that its worker can run another request. Fails with
/// `OVERLOADED` if too many requests stay open.
pub fn acquire_permit() -> Result<Permit> {
    let permit = PERMITS.clone().try_acquire_owned();
    let permit = permit.map_err(|_full| Error::of(&reasons::OVERLOADED))?;
    Ok(Permit {
        _of_process: permit,
        _of_policies: RELEASE_ADMISSION.get().and_then(|release| release()),
    })
}
