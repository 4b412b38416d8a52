//! Serves a connection with HTTP/1.
//!
//! hyper keeps 16 KiB of buffers for a connection. So it gives an idle connection back, and gets it again
//! with the first bytes of the next request. It also gives it back while an [upload](super::upload) stalls.

use std::{
    convert::Infallible,
    future::poll_fn,
    pin::{Pin, pin},
    task::{Poll, ready},
    time::Duration,
};

use axum::BoxError;
use futures_util::FutureExt;
use http::{Request, Response};
use hyper::{
    body::Incoming,
    server::conn::http1::Builder,
    service::{Service, service_fn},
};
use hyper_util::rt::TokioIo;
use tokio::{
    io::AsyncWriteExt,
    time::{Instant, sleep},
};

use super::{
    activity::{Activity, TrackedBody},
    timed_stream::TimedStream,
    upload::CurrentUpload,
};
use crate::{admit::target::HeadLimits, future::boxed};

/// A client whose requests follow each other within this time keeps the buffers between them.
const BUSY_TIME: Duration = Duration::from_secs(1);

/// An upload keeps the buffers while its parts follow each other within this time.
const UPLOAD_GAP_MAX: Duration = Duration::from_millis(10);

/// hyper's default limit for the number of headers.
const HYPER_HEADERS_MAX: usize = 100;

type Upload<'a> = CurrentUpload<'a, Result<Response<TrackedBody>, Infallible>>;

/// Why hyper has stopped serving a connection.
enum Stop {
    Closed,
    Idle,
    /// With the head that continues the upload.
    Stalled(Vec<u8>),
}

/// `stream` has unread bytes. `shutdown` ends the connection after its current request.
pub(super) async fn serve<S>(
    mut stream: TimedStream,
    handler: S,
    activity: &Activity,
    shutdown: &mut (impl Future<Output = ()> + Send + Unpin),
) -> Result<(), BoxError>
where
    S: Service<Request<Incoming>, Response = Response<TrackedBody>, Error = Infallible>
        + Copy
        + Send
        + Unpin,
    S::Future: Send,
{
    let (mut patience, upload) = (Duration::ZERO, Upload::new());
    loop {
        let served =
            boxed(|| serve_while_busy(stream, handler, &upload, activity, shutdown, patience));
        match served.await? {
            Some(unused) => stream = unused,
            None => return Ok(()),
        }
        if activity.is_responding() {
            // The socket, the handler and `shutdown` have the waker of this task, and each needs hyper.
            futures_util::pending!();
            continue;
        }

        let since = Instant::now();
        if !wait_for_request(&mut stream, shutdown).await? {
            return Ok(());
        }

        let is_busy = since.elapsed() < BUSY_TIME;
        activity.set_busy(is_busy);
        patience = if is_busy { BUSY_TIME } else { Duration::ZERO };
    }
}

/// Returns `false` if it has closed the connection instead.
pub(super) async fn wait_for_request(
    stream: &mut TimedStream,
    shutdown: &mut (impl Future<Output = ()> + Unpin),
) -> std::io::Result<bool> {
    let has_bytes = tokio::select! {
        biased;
        has_bytes = stream.wait_for_bytes() => has_bytes?,
        () = shutdown => false,
    };
    if !has_bytes {
        stream.shutdown().await?;
    }
    Ok(has_bytes)
}

/// Returns the stream when it has been idle for `patience` or its upload stalls, and `None` when the
/// connection has ended.
async fn serve_while_busy<'a, S>(
    stream: TimedStream,
    handler: S,
    upload: &Upload<'a>,
    activity: &Activity,
    shutdown: &mut (impl Future<Output = ()> + Unpin),
    patience: Duration,
) -> hyper::Result<Option<TimedStream>>
where
    S: Service<Request<Incoming>, Response = Response<TrackedBody>, Error = Infallible> + Unpin,
    S::Future: Send + 'a,
{
    let service = service_fn(move |request| {
        activity.set_reading_head(false);
        upload.call(&handler, request)
    });
    let mut connection = builder()
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let (mut is_closing, mut awaited, mut timer) = (false, 0, pin!(sleep(patience)));
    let stop = poll_fn(|cx| -> Poll<hyper::Result<Stop>> {
        if !is_closing && shutdown.poll_unpin(cx).is_ready() {
            is_closing = true;
            Pin::new(&mut connection).graceful_shutdown();
        }

        // hyper may yield just before it closes the connection, so it is polled twice.
        for _ in 0..2 {
            if connection.poll_unpin(cx)?.is_ready() {
                return Poll::Ready(Ok(Stop::Closed));
            }
            if is_closing || activity.is_writing() {
                return Poll::Pending;
            }

            if let Some(bytes) = upload.awaited_bytes() {
                if std::mem::replace(&mut awaited, bytes) != bytes {
                    timer.as_mut().reset(Instant::now() + UPLOAD_GAP_MAX);
                }
                ready!(timer.as_mut().poll(cx));
                let stalled = |head| Poll::Ready(Ok(Stop::Stalled(head)));
                return upload.pause().map_or(Poll::Pending, stalled);
            }
            if !activity.is_between_requests() {
                return Poll::Pending;
            }

            // Requests do not restart the timer.
            while !patience.is_zero() {
                ready!(timer.as_mut().poll(cx));
                match patience.checked_sub(activity.idle_time().unwrap_or_default()) {
                    Some(rest) if !rest.is_zero() => timer.as_mut().reset(Instant::now() + rest),
                    Some(_) | None => break,
                }
            }
        }
        Poll::Ready(Ok(Stop::Idle))
    });

    let head = match stop.await? {
        Stop::Closed => return Ok(None),
        Stop::Idle => Vec::new(),
        Stop::Stalled(head) => head,
    };
    Ok(connection.into_parts().map(|parts| {
        let mut stream = parts.io.into_inner();
        stream.put_back(&[&head[..], &parts.read_buf].concat());
        stream
    }))
}

fn builder() -> Builder {
    let (head, mut builder) = (HeadLimits::current(), Builder::new());
    builder
        // `TimedStream` replaces this timeout, since it distinguishes slow headers from idle
        // connections.
        .header_read_timeout(None)
        // `admit::target` enforces the exact limits and sends an error. This limit only bounds the
        // buffer.
        .max_buf_size(head.buffer_bytes());
    // With a limit of its own, hyper clears the room for all headers before each request.
    if head.headers != HYPER_HEADERS_MAX {
        builder.max_headers(head.headers);
    }
    builder
}
