//! Tests of [`catena_client::Remote`] against a scripted server, and of sessions, locks and
//! elections on an in-memory store.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

mod calls;
mod fake_member;
mod leases;
mod recipes;
mod watches;

use std::time::Duration;

/// Timeout for waiting, so that a failing test does not hang.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for a future, with a timeout.
async fn within<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(TIMEOUT, future)
        .await
        .expect("the future should complete within the timeout")
}
