//! [`Calls`]: calls to an outside server, of which a slow one does not delay the others.

use std::{collections::HashSet, time::Duration};

use catena_queue::Progress;
use http::StatusCode;
use tokio::{task::JoinSet, time::timeout};

/// The most calls to one server at a time. A query for this many due rows finds work for all free places.
pub(crate) const CALLS_MAX: usize = 64;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a job waits for a result, before it looks for new work.
const RESULT_WAIT: Duration = Duration::from_millis(100);

/// The status of a response, or the cause of a failure.
pub(crate) type Outcome = Result<StatusCode, String>;

/// The running calls of a job. Each belongs to a row, and `T` is what the job has read from it.
pub(crate) struct Calls<T> {
    rows: HashSet<i64>,
    running: JoinSet<(i64, T, Outcome)>,
}

impl<T: Send + 'static> Calls<T> {
    pub(crate) fn new() -> Self {
        Self {
            rows: HashSet::new(),
            running: JoinSet::new(),
        }
    }

    /// Whether there is room for a call, and the row has none.
    pub(crate) fn admits(&self, row: i64) -> bool {
        self.rows.len() < CALLS_MAX && !self.rows.contains(&row)
    }

    pub(crate) fn start(
        &mut self,
        row: i64,
        read: T,
        call: impl Future<Output = Outcome> + Send + 'static,
    ) {
        self.rows.insert(row);
        self.running.spawn(async move {
            let outcome = timeout(CALL_TIMEOUT, call).await;
            (
                row,
                read,
                outcome.unwrap_or_else(|_| Err("no answer in time".to_owned())),
            )
        });
    }

    /// Waits briefly for the first result, and returns all that there are.
    pub(crate) async fn results(&mut self) -> Vec<(i64, T, Outcome)> {
        let first = timeout(RESULT_WAIT, self.running.join_next()).await;
        let others = std::iter::from_fn(|| self.running.try_join_next());
        let results: Vec<_> = first
            .ok()
            .flatten()
            .into_iter()
            .chain(others)
            .flatten()
            .collect();
        for (row, ..) in &results {
            self.rows.remove(row);
        }
        results
    }

    /// The progress of a job that has got no result.
    pub(crate) fn progress(&self) -> Progress {
        match self.running.is_empty() {
            true => Progress::Idle,
            false => Progress::More,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_that_hangs_delays_only_its_own_row() {
        let mut calls = Calls::new();
        calls.start(1, (), pending());
        for row in 2..5 {
            calls.start(row, (), ready(Ok(StatusCode::OK)));
            assert_eq!(calls.results().await, [(row, (), Ok(StatusCode::OK))]);
            assert!(calls.admits(row) && !calls.admits(1));
        }
        tokio::time::sleep(CALL_TIMEOUT).await;
        assert!(matches!(calls.results().await[..], [(1, (), Err(_))]));
        assert_eq!(calls.progress(), Progress::Idle);
    }
}
