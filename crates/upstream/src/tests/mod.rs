//! Calls to a service in the test's process that fails and recovers.

mod breaker;
mod fake_service;
mod fallback;
mod repeated_calls;
mod settings;

use std::time::Duration;

/// Time limit for waits, so that a failing test does not hang.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Repeats `check` until it returns `true`.
async fn wait_until(what: &str, mut check: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !check().await {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let waited = tokio::time::timeout(TIMEOUT, waiting).await;
    assert!(waited.is_ok(), "{what}: not within {TIMEOUT:?}");
}
