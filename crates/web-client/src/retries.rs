//! [`Retries`]: sends a failed request again, with linear backoff.

use std::time::Duration;

use tokio::time::sleep;

/// How often a request is tried.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    /// The most attempts, including the first.
    pub attempts: u32,
    /// The pause after the first failure. It grows by this much with each further failure.
    pub pause: Duration,
}

impl Retries {
    /// Returns the first success of `attempt`, or its last error. The attempt sets its own timeout,
    /// and decides which responses are failures.
    pub async fn run<T, E, F>(self, mut attempt: impl FnMut() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        for number in 1..self.attempts {
            if let Ok(response) = attempt().await {
                return Ok(response);
            }
            sleep(self.pause * number).await;
        }
        attempt().await
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn attempts_end_with_the_first_success_or_the_last_error() {
        for (attempts, outcomes, expected) in [
            (3, [Ok(1), Ok(2), Ok(3)], Ok(1)),
            (3, [Err(1), Err(2), Ok(3)], Ok(3)),
            (2, [Err(1), Err(2), Ok(3)], Err(2)),
            (1, [Err(1), Ok(2), Ok(3)], Err(1)),
        ] {
            let retries = Retries {
                attempts,
                pause: Duration::ZERO,
            };
            let mut outcomes = outcomes.into_iter();

            let outcome = retries.run(|| ready(outcomes.next().unwrap())).await;
            assert_eq!(outcome, expected);
        }
    }
}
