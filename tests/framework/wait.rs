//! Waiting for a condition, instead of sleeping until it is probably true.

use std::{fmt::Debug, time::Duration};

use anyhow::{Context, Result, bail};
use tokio::time::{Instant, sleep};

/// Pause between two checks.
const PAUSE: Duration = Duration::from_millis(10);

/// Further pause after a failed attempt of [`eventually`], whose attempts are requests or commands.
const RETRY_PAUSE: Duration = Duration::from_millis(40);

/// Time limit of [`until`]: enough for several elections on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Calls `condition` until it returns a value; fails after `timeout`. The error contains `what`, a
/// description of the condition.
pub async fn wait_until<T>(
    what: &str,
    timeout: Duration,
    mut condition: impl AsyncFnMut() -> Option<T>,
) -> Result<T> {
    let end = Instant::now() + timeout;
    loop {
        if let Some(value) = condition().await {
            return Ok(value);
        }
        if Instant::now() >= end {
            bail!("timed out after {timeout:?} waiting for: {what}");
        }
        sleep(PAUSE).await;
    }
}

/// Repeats an attempt until it succeeds; fails with its last error after `timeout`.
pub async fn eventually<T, E: Debug>(
    what: &str,
    timeout: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T> {
    let mut last = None;
    let result = wait_until(what, timeout, async || {
        if last.is_some() {
            sleep(RETRY_PAUSE).await;
        }
        attempt().await.map_err(|error| last = Some(error)).ok()
    });
    let result = result.await;
    result.with_context(|| format!("last error: {last:?}"))
}

/// [`wait_until`] for tests that fail by panicking.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let result = wait_until(what, TIMEOUT, async || condition().then_some(()));
    result.await.expect("the condition is met in time");
}
