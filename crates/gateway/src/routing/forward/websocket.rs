//! WebSockets between a client and a service.

use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    pin::Pin,
    task::{Poll, ready},
    time::Duration,
};

use axum::{body::Body, extract::ws::close_code};
use catena_middleware::{
    error::{Error, Result, reasons},
    long_requests,
    protocol::is_websocket,
};
use catena_util::task::spawn;
use futures_util::future::try_join;
use http::{Method, Request, Response, StatusCode, Version, header};
use http_body::Body as _;
use hyper::upgrade::{OnUpgrade, Upgraded, on};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWriteExt, ReadBuf, copy, split},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    departure::{self, Departure},
    frames::Frames,
    headers::FORWARDED_HOST,
};

/// The most bytes that wait for a side that reads slowly.
const READ_BYTES: usize = 16 << 10;

/// How long a client has to take a close frame of the gateway, and to answer it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The client's part of a handshake, which the service accepts or refuses.
pub(super) struct Handshake {
    client: OnUpgrade,
}

impl Handshake {
    /// The handshake, if the client requests a WebSocket. Other protocols are not passed on: over
    /// HTTP/2, for example, a client could send further requests that the gateway does not check.
    ///
    /// Only `GET` can open a WebSocket (RFC 6455). Some services also accept `OPTIONS`, for which
    /// the gateway may require no token.
    pub(super) fn begin(request: &mut Request<Body>) -> Option<Self> {
        let is_handshake = *request.method() == Method::GET
            && request.version() == Version::HTTP_11
            && is_websocket(request.headers());
        is_handshake.then(|| Self {
            client: on(request),
        })
    }
}

/// A copy of a handshake for a service without its `Origin`, if the page is one of the gateway's own
/// site.
///
/// Many WebSocket servers compare `Origin` with `Host`, which has the address of the service. They
/// respond with 403 to the page, and accept the copy. Other servers require the header, so the first
/// handshake has it.
pub(super) fn without_own_origin(request: &Request<Body>) -> Option<Box<Request<Body>>> {
    let headers = request.headers();
    let mut origins = headers.get_all(header::ORIGIN).iter();
    let (_scheme, page) = origins.next()?.to_str().ok()?.split_once("://")?;
    let host = headers.get(FORWARDED_HOST)?.as_bytes();
    let is_own = host.eq_ignore_ascii_case(page.as_bytes()) && origins.next().is_none();
    (is_own && request.body().is_end_stream()).then(|| {
        let mut copy = Request::new(Body::empty());
        *copy.uri_mut() = request.uri().clone();
        *copy.extensions_mut() = request.extensions().clone();
        *copy.headers_mut() = headers.clone();
        copy.headers_mut().remove(header::ORIGIN);
        Box::new(copy)
    })
}

/// If the service has accepted a WebSocket, copies its bytes until one side ends or `closing` is
/// cancelled. Fails if there are too many WebSockets.
///
/// `acquire_permit` frees the pool worker of the request, so it is called only after the service has
/// responded with 101. Otherwise, any request could avoid the pool by sending `Upgrade: websocket`.
pub(super) fn relay(
    handshake: Option<Handshake>,
    response: &mut Response<Body>,
    departure: impl FnOnce() -> Departure,
    closing: &CancellationToken,
) -> Result<()> {
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Ok(());
    }

    let Some(Handshake { client }) = handshake.filter(|_| is_websocket(response.headers())) else {
        let cause = "the service changes to a protocol that was not requested";
        return Err(Error::of(&reasons::BAD_UPSTREAM_RESPONSE).with_source(cause));
    };

    let permit = long_requests::acquire_permit()?;
    let (service, departure, closing) = (on(response), departure(), closing.clone());
    spawn(async move {
        let _permit = permit;
        let result = match try_join(client, service).await {
            Ok((client, service)) => copy_both_ways(client, service, &departure, &closing).await,
            Err(error) => Err(io::Error::other(error)),
        };
        if let Err(error) = result {
            tracing::debug!(%error, "WebSocket ended");
        }
    });
    Ok(())
}

/// If the gateway ends the WebSocket, a close frame tells the client why.
async fn copy_both_ways(
    client: Upgraded,
    service: Upgraded,
    departure: &Departure,
    closing: &CancellationToken,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = split(TokioIo::new(client));
    let (mut from_service, mut to_service) = split(TokioIo::new(service));
    let (mut frames, has_departed) = (Frames::default(), CancellationToken::new());
    let upward = async {
        loop {
            let bytes = read(&mut from_client).await?;
            if bytes.is_empty() {
                return to_service.shutdown().await;
            }
            to_service.write_all(&bytes).await?;
            to_service.flush().await?;
        }
    };

    let downward = async {
        loop {
            let bytes = tokio::select! {
                biased;
                bytes = read(&mut from_service) => bytes?,
                () = departure.wait() => {
                    has_departed.cancel();
                    continue;
                }
            };

            if bytes.is_empty() {
                return to_client.shutdown().await;
            }

            let mut unsent = &bytes[..];
            while !unsent.is_empty() {
                let (sent, rest) = unsent.split_at(to_client.write(unsent).await?);
                if sent.is_empty() {
                    return Err(io::ErrorKind::WriteZero.into());
                }
                frames.pass(sent);
                unsent = rest;
            }
            to_client.flush().await?;
        }
    };

    let (code, reason) = tokio::select! {
        ended = try_join(upward, downward) => return ended.map(drop),
        () = has_departed.cancelled() => (close_code::AGAIN, departure::CAUSE),
        () = closing.cancelled() => (close_code::AWAY, "the gateway is stopping"),
    };

    let close = async {
        to_client.write_all(&frames.close(code, reason)).await?;
        to_client.shutdown().await?;
        // Unread data would cause a reset, which can discard the close frame.
        copy(&mut from_client, &mut tokio::io::sink())
            .await
            .map(drop)
    };
    timeout(CLOSE_TIMEOUT, close).await?
}

/// Returns the next bytes; none at the end. It has no buffer while it waits.
async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    poll_fn(|cx| {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut *from).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().to_vec()))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_get_requests_open_a_websocket() {
        for (method, is_handshake) in [(Method::GET, true), (Method::OPTIONS, false)] {
            let request = Request::builder().method(&method);
            let request = request.header("upgrade", "websocket").body(Body::empty());
            let handshake = Handshake::begin(&mut request.unwrap());
            assert_eq!(handshake.is_some(), is_handshake, "{method}");
        }
    }
}
