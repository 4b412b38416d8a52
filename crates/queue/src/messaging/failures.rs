//! [`Failures`]: pauses a task that fails, and logs its failures without flooding the log.

use std::time::Duration;

use catena_client::Backoff;
use catena_middleware::Result;
use tokio::time::{Instant, sleep};

/// How often a task that keeps failing is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Failures {
    service: &'static str,
    /// Completes the sentence "cannot …".
    work: String,
    backoff: Backoff,
    logged: Option<Instant>,
}

impl Failures {
    pub(crate) fn new(service: &'static str, work: &str) -> Self {
        Self {
            service,
            work: work.to_owned(),
            backoff: Backoff::new(Duration::from_millis(100), Duration::from_secs(2)),
            logged: None,
        }
    }

    /// Returns the value, or `None` after a pause.
    pub(crate) async fn check<T>(&mut self, result: Result<T>) -> Option<T> {
        let error = match result {
            Ok(value) => {
                self.on_success();
                return Some(value);
            }
            Err(error) => error,
        };

        if self
            .logged
            .is_none_or(|logged| logged.elapsed() > LOG_INTERVAL)
        {
            tracing::warn!(
                service = self.service,
                ?error,
                "cannot {}; trying again",
                self.work
            );
            self.logged = Some(Instant::now());
        }

        let pause = self.backoff.pause(&mut rand::rng());
        sleep(pause).await;
        None
    }

    pub(crate) fn on_success(&mut self) {
        self.backoff.reset();
        if self.logged.take().is_some() {
            tracing::info!(service = self.service, "can {} again", self.work);
        }
    }
}
