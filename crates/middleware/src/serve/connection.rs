//! Serving one connection with hyper.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{BoxError, body::Body};
use futures_util::{FutureExt, StreamExt, TryFutureExt, stream::FuturesUnordered};
use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use hyper::{
    body::{Body as _, Incoming},
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout_at},
};
use tokio_util::{either::Either, sync::CancellationToken};
use tower::{Service, ServiceExt};

use super::{
    ConnectionLimits, OverTls, PeerName, PeerUri, ServerTls,
    activity::Activity,
    head_copy::copy_head,
    http1, http2,
    linger::{LingeringBody, discards_body},
    timed_stream::TimedStream,
    unread_body::UnreadBody,
    upload::UploadBody,
    write_timeout::WriteTimeout,
};
use crate::{future::boxed, observe::Peer, protocol::Protocol};

/// How long a stopped server waits for the head of a request that is arriving.
const ARRIVING_REQUEST_MAX: Duration = Duration::from_secs(1);

/// What the connections of a server share.
pub(super) struct Server {
    pub(super) limits: ConnectionLimits,
    pub(super) tls: Option<ServerTls>,
    pub(super) sends_pings: bool,
    /// Whether the server will be stopped soon.
    pub(super) is_draining: Arc<AtomicBool>,
}

pub(super) async fn serve_connection<S>(
    stream: TcpStream,
    peer: SocketAddr,
    service: S,
    server: Arc<Server>,
    stopping: CancellationToken,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "cannot set TCP_NODELAY");
    }

    let (limits, tls, sends_pings) = (server.limits, &server.tls, server.sends_pings);
    let head_deadline = Instant::now() + limits.head;
    let over_tls = tls.is_some().then_some(OverTls);
    let stream = match tls {
        None => Either::Left(WriteTimeout::new(stream, limits.write_idle)),
        Some(tls) => {
            // Boxed, so that connections without TLS need no memory for its state.
            let handshake = Box::pin(tls.accept(stream, limits.write_idle));
            let handshake = timeout_at(head_deadline, handshake);
            let result = tokio::select! {
                result = handshake => result,
                // There is no request that could be answered.
                () = stopping.cancelled() => return,
            };
            match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(stream) => Either::Right(Box::new(stream)),
                Err(error) => return log_failed_handshake(&error, peer),
            }
        }
    };

    let (peer_uri, peer_name) = match &stream {
        Either::Left(_plain) => (None, None),
        Either::Right(stream) => (PeerUri::of(stream), PeerName::of(stream)),
    };

    let activity = Arc::new(Activity::new());
    let closed = CancellationToken::new();
    let mut stream = TimedStream::new(
        stream,
        activity.clone(),
        limits,
        head_deadline,
        closed.clone().drop_guard(),
    );

    let handler = service_fn(|mut request: Request<Incoming>| {
        let version = request.version();
        // The copy is not worth its time for the quick requests of a busy client.
        if version < Version::HTTP_2 && !activity.is_busy() {
            copy_head(&mut request);
        }

        let active = activity.start_request();
        activity.set_version(version);

        let has_body = !request.body().is_end_stream();
        let discards = has_body && discards_body(&request);
        let upload = request.extensions_mut().remove::<UploadBody>();
        let mut request = request.map(|body| match upload {
            _ if !has_body => Body::empty(),
            _ if version == Version::HTTP_2 => LingeringBody::wrap(body, discards),
            Some(upload) => {
                LingeringBody::wrap(activity.track_body(upload.read_from(body)), discards)
            }
            None => LingeringBody::wrap(activity.track_body(body), discards),
        });
        request.extensions_mut().insert(Peer(peer));

        if let Some(over_tls) = over_tls {
            request.extensions_mut().insert(over_tls);
            if let Some(uri) = &peer_uri {
                request.extensions_mut().insert(uri.clone());
            } else if let Some(name) = &peer_name {
                request.extensions_mut().insert(name.clone());
            }
        }

        let is_watched =
            !sends_pings && version == Version::HTTP_2 && Protocol::of(&request) == Protocol::Http;
        let read_timeout = is_watched.then_some(limits.write_idle);

        let is_last = version < Version::HTTP_2 && server.is_draining.load(Relaxed);
        service
            .clone()
            .oneshot(request)
            .map_ok(move |mut response| {
                let is_last = is_last
                    || (version == Version::HTTP_10 && !has_length(&response))
                    || (has_body && !discards && active.has_unread_body());
                if is_last && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                    let close = HeaderValue::from_static("close");
                    response.headers_mut().insert(header::CONNECTION, close);
                    // With another version, hyper would write `keep-alive` for HTTP/1.0.
                    *response.version_mut() = version;
                }
                if let Some(timeout) = read_timeout {
                    response = response.map(|body| UnreadBody::wrap(body, timeout));
                }
                active.track(response, version)
            })
    });

    // In this set, the future is polled only when its own timer or signal fires, and not for each request.
    let mut shutdown =
        FuturesUnordered::from_iter([shutdown_requested(&stopping, &activity, limits.idle)]);
    let shutdown = &mut shutdown.next().map(drop);
    let result = match http1::wait_for_request(&mut stream, shutdown).await {
        Ok(true) if stream.is_http2() => {
            let serve = || async move {
                let mut connection = std::pin::pin!(
                    http2::builder(limits, sends_pings)
                        .serve_connection(TokioIo::new(stream), handler)
                );
                tokio::select! {
                    biased;
                    () = shutdown => {
                        connection.as_mut().graceful_shutdown();
                        connection.await
                    }
                    result = connection.as_mut() => result,
                }
            };
            boxed(serve).await.map_err(BoxError::from)
        }
        Ok(true) => http1::serve(stream, handler, &activity, shutdown).await,
        ended => {
            drop(stream);
            ended.map(drop).map_err(BoxError::from)
        }
    };

    // An upgraded connection, such as a WebSocket, is still open after hyper has finished with it.
    tokio::select! {
        () = closed.cancelled() => {}
        () = activity.close_on_signal() => {}
    }
    if let Err(error) = result {
        tracing::debug!(error, %peer, "connection ended");
    }
}

fn log_failed_handshake(error: &io::Error, peer: SocketAddr) {
    match error.kind() {
        // Load balancers check a port by connecting to it, and browsers open spare connections.
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::TimedOut => {
            tracing::debug!(%error, %peer, "TLS handshake failed");
        }
        _ => tracing::warn!(%error, %peer, "TLS handshake failed"),
    }
}

/// Waits until the server is stopped or the connection was idle for too long.
async fn shutdown_requested(
    stopping: &CancellationToken,
    activity: &Activity,
    idle_limit: Duration,
) {
    tokio::select! {
        () = stopping.cancelled() => {}
        () = activity.idle_timeout(idle_limit) => {}
    }
    // hyper would close a new connection without reading its request.
    let end = Instant::now() + ARRIVING_REQUEST_MAX;
    while activity.is_reading_head() && Instant::now() < end {
        sleep(ARRIVING_REQUEST_MAX / 100).await;
    }
}

/// In HTTP/1.0, only the end of the connection can end a body without a length.
fn has_length(response: &Response<Body>) -> bool {
    response.body().size_hint().exact().is_some()
        || response.headers().contains_key(header::CONTENT_LENGTH)
}
