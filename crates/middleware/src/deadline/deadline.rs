//! [`Deadline`]: the time limit of the current task.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::{Duration, Instant},
};

use crate::error::{Error, Result, reasons};

/// An outgoing call times out this much earlier than the request that makes it.
pub const MARGIN: Duration = Duration::from_millis(5);

tokio::task_local! {
    static CURRENT: Deadline;
}

/// The time at which a request expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Instant);

impl Deadline {
    /// The deadline after `limit`. `None`, which means no deadline, if `limit` is too long for an
    /// [`Instant`], such as [`Duration::MAX`].
    pub fn after(now: Instant, limit: Duration) -> Option<Self> {
        now.checked_add(limit).map(Self)
    }

    /// The deadline of the current task, if it has one.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(|deadline| *deadline).ok()
    }

    /// The remaining time.
    pub fn remaining(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// The deadline as an instant.
    pub fn instant(self) -> Instant {
        self.0
    }

    /// Runs a future with this as the current deadline. Cancels it when the deadline passes.
    pub async fn enforce<F: Future>(self, work: F) -> Result<F::Output> {
        if self.remaining().is_zero() {
            return Err(Error::of(&reasons::DEADLINE_EXCEEDED));
        }
        let mut work = pin!(CURRENT.scope(self, work));
        // Many requests never wait, so they need no timer.
        let first = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx)));
        if let Poll::Ready(output) = first.await {
            return Ok(output);
        }
        tokio::time::timeout_at(self.0.into(), work)
            .await
            .map_err(|_elapsed| Error::of(&reasons::DEADLINE_EXCEEDED))
    }
}

/// The time limit for an outgoing call: `own`, or the remaining time minus [`MARGIN`] if that is
/// shorter. Fails if no time is left.
pub fn outbound_timeout(own: Duration) -> Result<Duration> {
    let Some(deadline) = Deadline::current() else {
        return Ok(own);
    };
    let left = deadline.remaining().saturating_sub(MARGIN);
    if left.is_zero() {
        return Err(Error::of(&reasons::DEADLINE_EXCEEDED));
    }
    Ok(own.min(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_deadline_cancels_its_future() {
        let deadline = Deadline::after(Instant::now(), Duration::from_millis(20)).unwrap();
        let ended = deadline
            .enforce(std::future::pending::<()>())
            .await
            .unwrap_err();
        assert!(ended.is(&reasons::DEADLINE_EXCEEDED));
    }

    #[tokio::test]
    async fn nothing_starts_after_the_deadline() {
        let deadline = Deadline(Instant::now());
        let ended = deadline.enforce(async { unreachable!("not polled") }).await;
        assert!(ended.is_err());
    }

    #[tokio::test]
    async fn outgoing_calls_get_the_remaining_time_minus_the_margin() {
        let own = Duration::from_secs(2);
        assert_eq!(outbound_timeout(own).unwrap(), own);

        let far = Deadline::after(Instant::now(), Duration::from_secs(60)).unwrap();
        assert_eq!(
            far.enforce(async { outbound_timeout(own) })
                .await
                .unwrap()
                .unwrap(),
            own
        );

        let near = Deadline::after(Instant::now(), Duration::from_secs(1)).unwrap();
        let left = near
            .enforce(async { outbound_timeout(own) })
            .await
            .unwrap()
            .unwrap();
        assert!(left <= Duration::from_millis(995), "{left:?}");
    }

    #[tokio::test]
    async fn spawned_tasks_have_no_deadline() {
        let deadline = Deadline::after(Instant::now(), Duration::from_secs(60)).unwrap();
        let seen = deadline.enforce(async {
            let spawned = catena_util::task::spawn(async { Deadline::current() });
            (Deadline::current(), spawned.await.unwrap())
        });
        assert_eq!(seen.await.unwrap(), (Some(deadline), None));
    }
}
