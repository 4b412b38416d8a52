//! Serves one HTTP/2 connection.

use std::{
    future::poll_fn,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::BoxFuture;
use futures_util::{StreamExt, stream::FuturesUnordered};
use h2::{
    Reason,
    server::{Builder, SendResponse},
};
use http::Request;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use super::{Incoming, Keepalive, calls::Calls};

/// Number of calls that a client may cancel before they begin, within [`RESET_WINDOW`]. With more, the
/// connection is closed (rapid reset attack, CVE-2023-44487). Such calls cost little, because no handler
/// runs. So the limit is far above the calls that time out while a member is paused.
const EARLY_RESETS_MAX: u32 = 20_000;

const RESET_WINDOW: Duration = Duration::from_secs(10);

/// Counts the calls that were cancelled before they began.
#[derive(Default)]
struct EarlyResets {
    count: u32,
    window_end: Duration,
}

impl EarlyResets {
    /// Counts a call. Returns whether there are too many.
    fn exceeds_limit(&mut self, now: Duration) -> bool {
        if now >= self.window_end {
            self.count = 0;
            self.window_end = now + RESET_WINDOW;
        }
        self.count += 1;
        self.count > EARLY_RESETS_MAX
    }
}

/// Events other than calls. A `FuturesUnordered` holds them, so that they cost nothing while calls
/// are run.
enum Event {
    /// The member stops: accept no new calls.
    Stop,
    /// The client does not answer pings.
    Unresponsive,
}

/// Serves a connection with `call` until it ends. Once `stopping` is cancelled, no new calls are
/// accepted, and the connection ends after the open ones.
pub(crate) async fn serve<S, F>(
    stream: S,
    settings: &Builder,
    keepalive: Keepalive,
    stopping: CancellationToken,
    call: impl Fn(Request<Incoming>, SendResponse<Bytes>) -> F,
) -> Result<(), h2::Error>
where
    S: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = ()>,
{
    let mut connection = tokio::select! {
        connection = settings.handshake(stream) => connection?,
        () = stopping.cancelled() => return Ok(()),
    };
    let pings = connection
        .ping_pong()
        .expect("ping_pong is called only once per connection");
    let clock = keepalive.clock.clone();
    let control_events: [BoxFuture<'static, Event>; 2] = [
        Box::pin(async move {
            stopping.cancelled().await;
            Event::Stop
        }),
        Box::pin(async move {
            keepalive.wait_until_unresponsive(pings).await;
            Event::Unresponsive
        }),
    ];

    let mut control_events = FuturesUnordered::from_iter(control_events);
    let mut calls = Calls::new();
    let mut early_resets = EarlyResets::default();
    poll_fn(|cx| {
        while let Poll::Ready(Some(event)) = control_events.poll_next_unpin(cx) {
            match event {
                Event::Stop => connection.graceful_shutdown(),
                Event::Unresponsive => {
                    tracing::debug!("client does not answer keepalive pings");
                    return Poll::Ready(Ok(()));
                }
            }
        }

        // This also writes the responses of earlier calls.
        while let Poll::Ready(accepted) = connection.poll_accept(cx) {
            let Some(accepted) = accepted else {
                return Poll::Ready(Ok(()));
            };
            let (request, mut stream) = accepted?;
            if stream
                .poll_reset(&mut Context::from_waker(Waker::noop()))
                .is_pending()
            {
                calls.push(call(request.map(Incoming::new), stream));
            } else if early_resets.exceeds_limit(clock.now()) {
                connection.abrupt_shutdown(Reason::ENHANCE_YOUR_CALM);
            }
        }

        // If a call sends something here, h2 wakes this task again.
        calls.run(cx);
        Poll::Pending
    })
    .await
}
