//! Limits of request bodies: size and idle time. The size applies before and after decompression.

use std::{
    future::Future,
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use futures_util::TryStreamExt;
use http::{Request, header};
use http_body::{Body as _, Frame, SizeHint};
use tokio::time::{Instant, Sleep};

use super::gzip;
use crate::{
    error::{Error, Result, reasons},
    integrity::KeepEncoding,
};

/// Limits of request bodies.
#[derive(Clone, Copy, Debug)]
pub struct BodyLimits {
    /// The largest body, in bytes.
    pub bytes_max: u64,
    /// The longest time without new data.
    pub idle: Duration,
}

impl Default for BodyLimits {
    /// 1 MiB and 10 s.
    fn default() -> Self {
        Self {
            bytes_max: 1 << 20,
            idle: Duration::from_secs(10),
        }
    }
}

/// Refuses a body whose `Content-Length` exceeds the limit (413) before reading it. Any other body
/// fails when it exceeds a limit. Decompresses a body that is compressed with gzip.
pub fn admit(request: Request<Body>, limits: BodyLimits) -> Result<Request<Body>> {
    if request.body().is_end_stream() {
        return Ok(request);
    }

    let length = request.body().size_hint().exact().or_else(|| {
        let length = request.headers().get(header::CONTENT_LENGTH)?;
        length.to_str().ok()?.parse().ok()
    });
    if length.is_some_and(|length| length > limits.bytes_max) {
        return Err(Error::of(&reasons::BODY_TOO_LARGE));
    }

    // hyper undoes only the last coding, and the header is not passed on.
    let mut codings = request.headers().get_all(header::TRANSFER_ENCODING).iter();
    if codings.any(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        let cause = "the Transfer-Encoding is not chunked alone";
        return Err(Error::of(&reasons::UNIMPLEMENTED).with_source(cause));
    }

    let decompresses =
        gzip::is_gzip(request.headers()) && request.extensions().get::<KeepEncoding>().is_none();
    let request = request.map(|body| {
        Body::new(LimitedBody {
            body,
            left: limits.bytes_max,
            idle: limits.idle,
            idle_timer: None,
            is_waiting: false,
        })
    });

    match decompresses {
        true => Ok(gzip::decompress(request, limits.bytes_max)),
        false => Ok(request),
    }
}

/// Reads a complete body. If a limit is exceeded or the client disconnects, returns the error for
/// the response.
pub async fn read(body: Body) -> Result<Bytes> {
    // Each part is copied, because it can keep a large read buffer alive, however short it is.
    let mut bytes = Vec::new();
    let mut parts = body.into_data_stream();
    while let Some(part) = parts.try_next().await.map_err(body_error)? {
        bytes.extend_from_slice(&part);
    }
    Ok(bytes.into())
}

/// Converts an error of reading a body. If a limit was exceeded, returns the error of that limit.
/// Otherwise the client has not sent the whole body: [`reasons::BODY_BROKEN`].
pub fn body_error(error: axum::Error) -> Error {
    match Error::find(&error) {
        Some(limit_error) => limit_error.clone(),
        None => Error::of(&reasons::BODY_BROKEN).with_source(error),
    }
}

/// A request body that fails when it exceeds a limit.
struct LimitedBody {
    body: Body,
    left: u64,
    idle: Duration,
    /// Created when the body first has to wait for data.
    idle_timer: Option<Pin<Box<Sleep>>>,
    /// Whether `idle_timer` was set for the current wait. The time in which the reader does not ask
    /// for data is not idle time of the client.
    is_waiting: bool,
}

impl http_body::Body for LimitedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) else {
            let idle = this.idle;
            let idle_timer = this
                .idle_timer
                .get_or_insert_with(|| Box::pin(tokio::time::sleep(idle)));
            if !mem::replace(&mut this.is_waiting, true) {
                idle_timer.as_mut().reset(Instant::now() + idle);
            }
            ready!(idle_timer.as_mut().poll(cx));
            let error = Error::of(&reasons::REQUEST_TIMEOUT);
            return Poll::Ready(Some(Err(axum::Error::new(error))));
        };

        this.is_waiting = false;
        if let Some(Ok(frame)) = &frame {
            let length = frame.data_ref().map_or(0, |data| data.len() as u64);
            let Some(left) = this.left.checked_sub(length) else {
                let error = Error::of(&reasons::BODY_TOO_LARGE);
                return Poll::Ready(Some(Err(axum::Error::new(error))));
            };
            this.left = left;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;

    use super::*;

    const LIMITS: BodyLimits = BodyLimits {
        bytes_max: 10,
        idle: Duration::from_millis(50),
    };

    fn pieces(pieces: Vec<&'static str>, ends: bool) -> Request<Body> {
        use futures_util::{StreamExt, stream};
        let frames =
            stream::iter(pieces).map(|piece| Ok::<_, axum::Error>(Frame::data(Bytes::from(piece))));
        let rest = if ends {
            stream::empty().boxed()
        } else {
            stream::pending().boxed()
        };
        Request::new(Body::new(StreamBody::new(frames.chain(rest))))
    }

    async fn outcome(request: Request<Body>) -> Result<Bytes> {
        read(admit(request, LIMITS)?.into_body()).await
    }

    #[tokio::test]
    async fn a_body_is_read_within_its_limits() {
        assert_eq!(
            outcome(pieces(vec!["01234", "56789"], true)).await.unwrap(),
            "0123456789"
        );
        let long = outcome(pieces(vec!["01234", "567890"], true))
            .await
            .unwrap_err();
        assert!(long.is(&reasons::BODY_TOO_LARGE));
        let slow = outcome(pieces(vec!["01234"], false)).await.unwrap_err();
        assert!(slow.is(&reasons::REQUEST_TIMEOUT));
    }

    #[test]
    fn a_content_length_above_the_limit_is_refused_immediately() {
        let mut request = pieces(vec![], false);
        request
            .headers_mut()
            .insert("content-length", "11".parse().unwrap());
        assert!(
            admit(request, LIMITS)
                .unwrap_err()
                .is(&reasons::BODY_TOO_LARGE)
        );
    }
}
