//! [`AdaptiveTimeout`]: a timeout that doubles when it expires.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, timeout};

use crate::{Error, Result};

/// Enough for an operation of several requests, each of which the store limits itself.
const TIMEOUT_MAX: Duration = Duration::from_secs(32);

/// The timeout of an operation that its caller retries.
///
/// It starts at its minimum, and doubles whenever it expires. After a success, it is twice the time
/// that was needed. With a minimum of 2 s and answers after 2.5 s, it is 2 s, 4 s, and then 5 s until
/// the store is quick again.
#[derive(Debug)]
pub struct AdaptiveTimeout {
    min: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    limit: Duration,
    /// The longest successful step of the current operation.
    slowest: Duration,
}

impl AdaptiveTimeout {
    /// Creates a timeout that starts at `min`.
    pub const fn new(min: Duration) -> Self {
        let state = Mutex::new(State {
            limit: min,
            slowest: Duration::ZERO,
        });
        Self { min, state }
    }

    /// Limits a whole operation. Fails with [`Error::Deadline`] if it takes too long.
    pub async fn run<T>(&self, operation: impl Future<Output = Result<T>>) -> Result<T> {
        let value = self.step(operation).await?;
        self.finish();
        Ok(value)
    }

    /// Limits one step of an operation. The timeout does not shrink before [`finish`](Self::finish),
    /// because a store may read quickly and write slowly.
    pub async fn step<T>(&self, step: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.state().limit;
        let started = Instant::now();
        let outcome = timeout(limit, step).await;

        let mut state = self.state();
        let Ok(result) = outcome else {
            state.limit = (2 * limit).min(TIMEOUT_MAX);
            return Err(Error::Deadline);
        };
        if result.is_ok() {
            state.slowest = state.slowest.max(started.elapsed());
        }
        result
    }

    /// Ends an operation whose steps have all succeeded.
    pub fn finish(&self) {
        let mut state = self.state();
        let slowest = std::mem::take(&mut state.slowest);
        state.limit = (2 * slowest).min(TIMEOUT_MAX).max(self.min);
    }

    /// Returns to the minimum. Call it while the store is known to be down, so that no long attempt
    /// is waiting when the store returns.
    pub fn reset(&self) {
        self.state().limit = self.min;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    async fn answer_after(millis: u64) -> Result<()> {
        sleep(Duration::from_millis(millis)).await;
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_is_long_only_while_the_store_is_slow() {
        let timeout = AdaptiveTimeout::new(Duration::from_secs(1));
        for (millis, succeeds) in [
            (2500, false),
            (2500, false),
            (2500, true),
            (4500, true),
            (1, true),
            (1100, false),
        ] {
            assert_eq!(timeout.run(answer_after(millis)).await.is_ok(), succeeds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn quick_step_does_not_shorten_the_next_one() {
        let timeout = AdaptiveTimeout::new(Duration::from_secs(2));
        timeout.step(answer_after(2500)).await.unwrap_err();

        for _ in 0..2 {
            timeout.step(answer_after(1)).await.unwrap();
            timeout.step(answer_after(2500)).await.unwrap();
            timeout.step(answer_after(1)).await.unwrap();
            timeout.finish();
        }
    }
}
