//! Lets a follower delay the answers that tell its leader nothing.
//!
//! A request that only carries a commit index gets the same answer as the request before it. The leader
//! needs that answer only to see that the stream works. So it goes out together with the next answer,
//! which saves the leader a wake-up for each follower and each commit.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Clock};

/// Delays at most one answer of a stream, and keeps their order.
pub(crate) struct RepeatedAnswers {
    clock: Arc<dyn Clock>,
    delay_max: Duration,
    previous: Bytes,
    delayed: Option<Bytes>,
    /// It keeps running when a delay ends early, so that a busy stream needs few timers.
    timer: Option<BoxFuture<'static, ()>>,
}

impl RepeatedAnswers {
    pub(crate) fn new(clock: Arc<dyn Clock>, delay_max: Duration) -> Self {
        Self {
            clock,
            delay_max,
            previous: Bytes::new(),
            delayed: None,
            timer: None,
        }
    }

    /// Takes the next answer, and returns those that must be sent now.
    pub(crate) fn push(&mut self, answer: Bytes) -> [Option<Bytes>; 2] {
        if answer == self.previous && self.delayed.is_none() {
            self.delayed = Some(answer);
            self.timer
                .get_or_insert_with(|| self.clock.sleep(self.delay_max));
            return [None, None];
        }
        self.previous = answer.clone();
        [self.delayed.take(), Some(answer)]
    }

    /// Waits until the delayed answer must be sent, and returns it if it is still there. Can be cancelled.
    pub(crate) async fn delay_ends(&mut self) -> Option<Bytes> {
        match &mut self.timer {
            Some(timer) => timer.await,
            None => std::future::pending().await,
        }
        self.timer = None;
        self.delayed.take()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::replication::tests::SleepClock;

    #[test]
    fn only_a_repeated_answer_waits_and_none_is_lost() {
        let mut answers =
            RepeatedAnswers::new(Arc::new(SleepClock::default()), Duration::from_millis(100));
        for (answer, sent) in [
            ("a", "a"),
            ("a", ""),
            ("b", "ab"),
            ("b", ""),
            ("b", "bb"),
            ("b", ""),
        ] {
            let due: Vec<_> = answers.push(answer.into()).into_iter().flatten().collect();
            assert_eq!(due.concat(), sent.as_bytes());
        }
        assert_eq!(answers.delay_ends().now_or_never(), Some(Some("b".into())));
        assert_eq!(answers.delay_ends().now_or_never(), None);
    }
}
