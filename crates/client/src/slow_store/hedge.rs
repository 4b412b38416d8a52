//! [`Hedge`]: hedged requests, which tell a slow store from a member that hangs.

use std::time::Duration;

use futures_util::{FutureExt, future::BoxFuture};
use tokio::{
    sync::oneshot::{self, error::TryRecvError},
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{Error, Result};

/// The timeout of the copy that is left running. A member itself gives up earlier.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a request, and its timing.
#[derive(Debug)]
pub struct Outcome<T> {
    /// The response, or [`Error::Deadline`].
    pub result: Result<T>,
    /// When the request was sent.
    pub sent: Instant,
    /// How long the request took.
    pub took: Duration,
}

/// Sends an idempotent request again and again.
///
/// After an attempt has timed out, further attempts try the other members as quickly as before, while
/// one copy of the request waits in the background. So silence never lengthens the timeout. Only a slow
/// answer does, and a store that stays slow gets each request once.
pub struct Hedge<T> {
    send: Box<dyn Fn() -> BoxFuture<'static, Result<T>> + Send + Sync>,
    /// How long the last answer took.
    latency: Duration,
    /// The outcome of the copy in the background, until a newer answer has arrived.
    background: Option<oneshot::Receiver<Outcome<T>>>,
    /// An outdated copy runs to its end, because cancelling it would leave a healthy member.
    tasks: JoinSet<()>,
}

impl<T: Send + 'static> Hedge<T> {
    /// `send` sends the request once.
    pub fn new(send: impl Fn() -> BoxFuture<'static, Result<T>> + Send + Sync + 'static) -> Self {
        Self {
            send: Box::new(send),
            latency: Duration::ZERO,
            background: None,
            tasks: JoinSet::new(),
        }
    }

    /// The timeout for the next attempt: `usual`, unless the last answer was slow.
    pub fn timeout(&self, usual: Duration) -> Duration {
        usual.max(self.latency * 3 / 2)
    }

    /// Makes one attempt. If it fails, the outcome may be the answer to an earlier request.
    pub async fn attempt(&mut self, limit: Duration) -> Outcome<T> {
        let mut outcome = Outcome::of((self.send)(), limit).await;
        if !outcome.is_answer() {
            outcome = self.background_answer().unwrap_or(outcome);
        }

        if outcome.is_answer() {
            self.latency = outcome.took;
            self.background = None;
        } else if matches!(outcome.result, Err(Error::Deadline)) && self.background.is_none() {
            self.send_in_background();
        }
        outcome
    }

    fn background_answer(&mut self) -> Option<Outcome<T>> {
        match self.background.as_mut()?.try_recv() {
            Err(TryRecvError::Empty) => None,
            ended => {
                self.background = None;
                ended.ok().filter(Outcome::is_answer)
            }
        }
    }

    fn send_in_background(&mut self) {
        while self.tasks.try_join_next().is_some() {}

        let (sender, receiver) = oneshot::channel();
        let request = Outcome::of((self.send)(), BACKGROUND_TIMEOUT);
        let task = request.map(|outcome| drop(sender.send(outcome)));
        self.tasks.spawn(task.boxed());
        self.background = Some(receiver);
    }
}

impl<T> Outcome<T> {
    async fn of(request: BoxFuture<'static, Result<T>>, limit: Duration) -> Self {
        let sent = Instant::now();
        let result = timeout(limit, request).await;
        Self {
            result: result.unwrap_or(Err(Error::Deadline)),
            sent,
            took: sent.elapsed(),
        }
    }

    /// Whether the store has served or refused the request.
    fn is_answer(&self) -> bool {
        !self.result.as_ref().is_err_and(Error::is_transient)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Each request gets its own number as the answer, after the next of these times in milliseconds.
    fn hedge(delays: &'static [u64]) -> Hedge<usize> {
        let requests = Mutex::new(delays.iter().enumerate());
        Hedge::new(move || {
            let (number, delay) = requests.lock().unwrap().next().unwrap();
            let answer = sleep(Duration::from_millis(*delay));
            answer.map(move |()| Ok(number)).boxed()
        })
    }

    /// F6
    #[tokio::test(start_paused = true)]
    async fn silence_does_not_lengthen_the_timeout() {
        let mut hedge = hedge(&[60_000; 40]);
        for _ in 0..30 {
            assert_eq!(hedge.attempt(SECOND).await.result, Err(Error::Deadline));
            assert_eq!(hedge.timeout(SECOND), SECOND);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn store_that_stays_slow_gets_each_request_once() {
        let mut hedge = hedge(&[2500; 7]);
        for expected in [None, None, None, Some(1), Some(5), Some(6)] {
            let outcome = hedge.attempt(hedge.timeout(SECOND)).await;
            assert_eq!(outcome.result.ok(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn older_answer_never_follows_a_newer_one() {
        let mut hedge = hedge(&[60_000, 500, 1, 60_000, 60_000]);
        for expected in [None, Some(2), None] {
            assert_eq!(hedge.attempt(SECOND).await.result.ok(), expected);
        }
    }
}
