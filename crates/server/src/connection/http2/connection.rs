//! Serves one HTTP/2 connection.

use std::{future::poll_fn, task::Poll};

use bytes::Bytes;
use catena_runtime::BoxFuture;
use futures_util::{StreamExt, stream::FuturesUnordered};
use h2::server::{Builder, SendResponse};
use http::Request;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;

use super::{Incoming, Keepalive, calls::Calls};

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
            let (request, stream) = accepted?;
            calls.push(call(request.map(Incoming::new), stream));
        }

        // If a call sends something here, h2 wakes this task again.
        calls.run(cx);
        Poll::Pending
    })
    .await
}
