//! Internal: follows keys for as long as a task runs. It reads, watches, and starts again.
//!
//! A remote store resumes an interrupted watch by itself. But the store may have been restored from
//! a backup in the meantime, and the watch then waits for a revision that has lost its meaning. So
//! [`follow`] starts again after each interruption. A task that compares histories instead reads
//! [`WatchItem`]s itself.

use std::{convert::Infallible, future::pending};

pub use async_trait::async_trait;
use futures_util::{
    StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use tokio::time::sleep;

use crate::{Backoff, Error, Result, WatchResponse, Watcher, pb::Event, watch::RESPONSES_MAX};

/// An item of a watch.
#[derive(Debug)]
pub enum WatchItem {
    /// Events or a progress notification.
    Response(WatchResponse),
    /// The watch was interrupted and has resumed.
    Resumed,
    /// The watch has ended with this error.
    Ended(Error),
}

/// Merges the responses and the interruptions of a watch into one stream. An interruption is
/// reported before the responses that are waiting.
pub fn watch_items(watcher: Watcher) -> BoxStream<'static, WatchItem> {
    let resumed = stream::unfold(watcher.resumptions(), |mut resumptions| async move {
        resumptions.changed().await.ok()?;
        Some((WatchItem::Resumed, resumptions))
    });
    let responses = watcher.map(|next| next.map_or_else(WatchItem::Ended, WatchItem::Response));
    stream::select_with_strategy(resumed, responses, |(): &mut ()| stream::PollNext::Left).boxed()
}

/// State that follows keys of the store.
#[async_trait]
pub trait Follower: Send {
    /// Reads the current state, and returns a watch that has all later changes.
    async fn start(&mut self) -> Result<Watcher>;

    /// Handles the events that have arrived since the last call.
    async fn apply(&mut self, events: Vec<Event>) -> Result<()>;

    /// Logs the error that causes the next start.
    fn report(&mut self, error: &Error);

    /// Work that runs while the watch waits for events. Its failure causes the next start.
    fn background(&self) -> BoxFuture<'static, Result<Infallible>> {
        Box::pin(pending())
    }
}

/// Runs a follower until the future is dropped. After an error or an interruption, it pauses and
/// starts again.
pub async fn follow(follower: &mut dyn Follower, mut backoff: Backoff) {
    loop {
        let Err(error) = follow_once(follower, &mut backoff).await;
        follower.report(&error);
        let pause = backoff.pause(&mut rand::rng());
        sleep(pause).await;
    }
}

async fn follow_once(follower: &mut dyn Follower, backoff: &mut Backoff) -> Result<Infallible> {
    let mut batches = watch_items(follower.start().await?).ready_chunks(RESPONSES_MAX);
    let mut background = follower.background();
    backoff.reset();

    loop {
        let batch = tokio::select! {
            batch = batches.next() => batch.ok_or(Error::Closed)?,
            failure = &mut background => return failure,
        };

        let mut events = Vec::new();
        let outcome = batch.into_iter().try_for_each(|item| match item {
            WatchItem::Response(response) => {
                events.extend(response.events);
                Ok(())
            }
            WatchItem::Resumed => Err(Error::Lost("the watch was interrupted".to_owned())),
            WatchItem::Ended(error) => Err(error),
        });

        if !events.is_empty() {
            follower.apply(events).await?;
        }
        outcome?;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::mpsc;

    use super::*;
    use crate::{WatchSender, watch::channel};

    /// Sends each new watch, with the number of events that were applied before it.
    struct Counter(mpsc::Sender<(WatchSender, usize)>, usize);

    #[async_trait]
    impl Follower for Counter {
        async fn start(&mut self) -> Result<Watcher> {
            let (sender, watcher) = channel(Default::default());
            self.0.send((sender, self.1)).await.unwrap();
            Ok(watcher)
        }

        async fn apply(&mut self, events: Vec<Event>) -> Result<()> {
            self.1 += events.len();
            Ok(())
        }

        fn report(&mut self, _error: &Error) {}
    }

    #[tokio::test]
    async fn events_count_before_an_error_but_not_after_an_interruption() {
        let (sender, mut starts) = mpsc::channel(1);
        let backoff = Backoff::new(Duration::ZERO, Duration::ZERO);
        catena_util::task::spawn(async move { follow(&mut Counter(sender, 0), backoff).await });
        let mut response = WatchResponse::default();
        response.events.push(Event::default());

        let (watch, _) = starts.recv().await.unwrap();
        watch.send(Ok(response.clone())).await.unwrap();
        watch.send(Err(Error::Deadline)).await.unwrap();
        let (watch, applied) = starts.recv().await.unwrap();
        assert_eq!(applied, 1);

        watch.resumed();
        watch.send(Ok(response)).await.unwrap();
        assert_eq!(starts.recv().await.unwrap().1, 1);
    }
}
