//! Pauses before a request to an unavailable store is retried.

use std::time::Duration;

use catena_client::Backoff;
use rand::RngExt;

/// Together with the signal of the store monitor, this brings 200 registrations back within 5
/// seconds after an outage.
pub(crate) const STORE_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// When the store recovers, waiting tasks retry at random moments within this time, to avoid a
/// thundering herd.
pub(crate) const RETURN_SPREAD: Duration = Duration::from_millis(500);

/// The pause before one waiting task retries after the store has recovered.
pub(crate) fn return_jitter(rng: &mut impl RngExt) -> Duration {
    rng.random_range(Duration::ZERO..=RETURN_SPREAD)
}
