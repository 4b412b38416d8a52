//! [`UnreadBody`]: the timeout for an HTTP/2 client that does not read one of its responses.
//!
//! Such a client withholds its flow control window, so no write to the socket waits. hyper then stops
//! polling the body, and only another task can release its file or its upstream.

use std::{
    io,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use catena_util::task::spawn;
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// Bodies of this size fit into the default window.
const WINDOW_BYTES: u64 = 65_535;

pub(super) struct UnreadBody {
    state: Arc<Mutex<State>>,
    _watchdog: AbortOnDropHandle<()>,
}

struct State {
    /// `None` after the timeout.
    body: Option<Body>,
    /// `None` while the client waits for the body.
    unread_since: Option<Instant>,
}

impl UnreadBody {
    pub(super) fn wrap(body: Body, timeout: Duration) -> Body {
        if body
            .size_hint()
            .upper()
            .is_some_and(|bytes| bytes <= WINDOW_BYTES)
        {
            return body;
        }
        let state = Arc::new(Mutex::new(State {
            body: Some(body),
            unread_since: Some(Instant::now()),
        }));
        let _watchdog = AbortOnDropHandle::new(spawn(watch(Arc::downgrade(&state), timeout)));
        Body::new(Self { state, _watchdog })
    }
}

async fn watch(state: Weak<Mutex<State>>, timeout: Duration) {
    let mut unread = Duration::ZERO;
    while unread < timeout {
        sleep(timeout - unread).await;
        let since = state.upgrade().and_then(|state| state.lock().unread_since);
        unread = since.map_or(Duration::ZERO, |since| since.elapsed());
    }
    if let Some(state) = state.upgrade() {
        state.lock().body = None;
    }
}

impl http_body::Body for UnreadBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let state = &mut *self.state.lock();
        let Some(body) = &mut state.body else {
            let error = io::Error::from(io::ErrorKind::TimedOut);
            return Poll::Ready(Some(Err(axum::Error::new(error))));
        };
        state.unread_since = None;
        let frame = ready!(Pin::new(body).poll_frame(cx));
        state.unread_since = Some(Instant::now());
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.state
            .lock()
            .body
            .as_ref()
            .is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.state
            .lock()
            .body
            .as_ref()
            .map(Body::size_hint)
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt, stream};
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_pauses_of_the_client_count() {
        let timeout = Duration::from_secs(60);
        let slow = stream::repeat("a").then(move |part| async move {
            sleep(3 * timeout).await;
            io::Result::Ok(part)
        });
        let mut body = UnreadBody::wrap(Body::from_stream(slow), timeout);
        for (seconds, is_alive) in [(59, true), (59, true), (61, false)] {
            sleep(Duration::from_secs(seconds)).await;
            assert_eq!(body.frame().await.unwrap().is_ok(), is_alive);
        }
    }
}
