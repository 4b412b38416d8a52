//! The two ends of a watch.
//!
//! An implementation of [`Kv`](crate::Kv) sends responses through a [`WatchSender`], and the user
//! receives them from a [`Watcher`]. A short queue connects the two. While it is full, the sender
//! waits and only has to remember the watcher's position in the history, not the events.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::Stream;
use tokio::sync::{Notify, mpsc, watch};

use crate::{
    Error, Result,
    pb::{Event, ResponseHeader},
};

/// The capacity of the queue, in responses. It is short because one response can contain all events
/// of a large transaction.
pub(crate) const RESPONSES_MAX: usize = 16;

/// Events of one or more complete revisions, in order. A response without events is a progress
/// notification.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WatchResponse {
    /// The response header. Its revision may be later than that of the last event. In a progress
    /// notification, all events up to the header's revision have been delivered.
    pub header: ResponseHeader,
    /// The events.
    pub events: Vec<Event>,
}

impl WatchResponse {
    /// Whether this is a progress notification: all events up to the header's revision have been
    /// delivered.
    pub fn is_progress(&self) -> bool {
        self.events.is_empty()
    }
}

/// Receives the responses of a watch. Dropping it cancels the watch.
#[derive(Debug)]
pub struct Watcher {
    created: ResponseHeader,
    /// Boxed, because even an empty channel has room for 32 values.
    responses: mpsc::Receiver<Box<Result<WatchResponse>>>,
    progress: Arc<Notify>,
    resumptions: watch::Receiver<u64>,
    ended: Option<Error>,
}

/// Sends the responses of a watch.
#[derive(Debug)]
pub struct WatchSender {
    responses: mpsc::Sender<Box<Result<WatchResponse>>>,
    progress: Arc<Notify>,
    resumptions: watch::Sender<u64>,
}

/// The [`Watcher`] was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatcherDropped;

/// Creates the two ends of a watch. `created` is the header of the response that confirmed the
/// watch.
pub fn channel(created: ResponseHeader) -> (WatchSender, Watcher) {
    let (tx, rx) = mpsc::channel(RESPONSES_MAX);
    let progress = Arc::new(Notify::new());
    let (resumed, resumptions) = watch::channel(0);
    let sender = WatchSender {
        responses: tx,
        progress: progress.clone(),
        resumptions: resumed,
    };

    let watcher = Watcher {
        created,
        responses: rx,
        progress,
        resumptions,
        ended: None,
    };
    (sender, watcher)
}

impl Watcher {
    /// The header of the response that confirmed the watch. Without a start revision, the watch
    /// begins after this revision.
    pub fn created(&self) -> &ResponseHeader {
        &self.created
    }

    /// Waits for the next response. An error ends the watch, and every later call returns it again.
    /// Cancel-safe.
    pub async fn next(&mut self) -> Result<WatchResponse> {
        std::future::poll_fn(|cx| self.poll_response(cx)).await
    }

    /// Requests a progress notification. The store sends it when this watch has caught up, or may
    /// not send it at all. Repeat the request if it matters.
    pub fn request_progress(&self) {
        self.progress.notify_one();
    }

    /// The number of times that the watch was interrupted and resumed. During an interruption the
    /// store may have been restored from a backup. Its revisions then start again from that of the
    /// backup, and revisions seen earlier have no meaning.
    pub fn resumptions(&self) -> watch::Receiver<u64> {
        self.resumptions.clone()
    }

    fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Result<WatchResponse>> {
        if let Some(error) = &self.ended {
            return Poll::Ready(Err(error.clone()));
        }
        self.responses.poll_recv(cx).map(|received| {
            let response = received.map_or(Err(Error::Closed), |response| *response);
            self.ended = response.as_ref().err().cloned();
            response
        })
    }
}

/// The stream ends after the first error.
impl Stream for Watcher {
    type Item = Result<WatchResponse>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended.is_some() {
            return Poll::Ready(None);
        }
        self.poll_response(cx).map(Some)
    }
}

impl WatchSender {
    /// Sends a response, and waits while the queue is full. An error ends the watch, and the
    /// [`Watcher`] ignores responses that are sent after it.
    pub async fn send(&self, response: Result<WatchResponse>) -> Result<(), WatcherDropped> {
        self.responses
            .send(Box::new(response))
            .await
            .map_err(|_| WatcherDropped)
    }

    /// Reports that the watch was interrupted and has resumed.
    pub fn resumed(&self) {
        self.resumptions.send_modify(|count| *count += 1);
    }

    /// Waits until the [`Watcher`] is dropped.
    pub async fn closed(&self) {
        self.responses.closed().await;
    }

    /// Waits until the user requests a progress notification. Several requests since the last call
    /// count as one.
    pub async fn progress_requested(&self) {
        self.progress.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn error_ends_the_watch_for_good() {
        let (sender, mut watcher) = channel(ResponseHeader::default());
        let response = WatchResponse::default();
        sender.send(Ok(response.clone())).await.unwrap();
        let end = Error::Compacted { revision: 7 };
        sender.send(Err(end.clone())).await.unwrap();
        assert_eq!(watcher.next().await, Ok(response));
        assert_eq!(watcher.next().await, Err(end.clone()));
        assert_eq!(watcher.next().await, Err(end));
    }

    #[tokio::test]
    async fn dropped_watcher_stops_the_sender() {
        let (sender, watcher) = channel(ResponseHeader::default());
        drop(watcher);
        sender.closed().await;
        assert_eq!(
            sender.send(Ok(WatchResponse::default())).await,
            Err(WatcherDropped)
        );
    }

    #[tokio::test]
    async fn progress_requests_coalesce() {
        let (sender, watcher) = channel(ResponseHeader::default());
        watcher.request_progress();
        watcher.request_progress();
        sender.progress_requested().await;
        let second = futures_util::FutureExt::now_or_never(sender.progress_requested());
        assert_eq!(second, None);
    }
}
