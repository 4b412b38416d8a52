//! [`RepeatableRequest`]: a request that can be sent several times.

use bytes::{Bytes, BytesMut};
use catena_middleware::Deadline;
use catena_registry::channel::{CallOptions, CallTimeout, UsedInstances};
use futures_util::{FutureExt, StreamExt, stream};
use http::{Request, request::Parts};
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use tonic::body::Body;

use super::ResponseDeadline;
use crate::upstream::{response_cache::RequestKey, settings::IdempotencyLevel};

/// The longest body that is kept to be sent again. The channel has the same limit.
const BODY_BYTES_MAX: usize = 64 << 10;

/// A request whose body was read as far as it had arrived.
pub(super) enum BufferedRequest {
    Complete(RepeatableRequest),
    /// The body is too long, or the caller is still sending it.
    Streamed(Request<Body>),
}

/// A request that can be sent several times.
pub(super) struct RepeatableRequest {
    parts: Parts,
    body: Bytes,
    level: IdempotencyLevel,
}

impl BufferedRequest {
    pub(super) fn new(request: Request<Body>, level: IdempotencyLevel) -> Self {
        let (mut parts, body) = request.into_parts();
        match read(body) {
            Ok(body) => {
                // All attempts share it, so that each uses another instance.
                parts.extensions.insert(UsedInstances::default());
                Self::Complete(RepeatableRequest { parts, body, level })
            }
            Err(body) => Self::Streamed(Request::from_parts(parts, body)),
        }
    }
}

impl RepeatableRequest {
    /// The request for the next attempt, with the remaining time of the call.
    pub(super) fn to_request(&self) -> Request<Body> {
        let body = Body::new(Full::new(self.body.clone()));
        let mut request = Request::from_parts(self.parts.clone(), body);
        if let Some(deadline) = Deadline::current() {
            let options = request.extensions_mut();
            let options: &mut CallOptions = options.get_or_insert_default();
            options.limit = CallTimeout::Within(deadline.remaining());
        }
        request
    }

    pub(super) fn method(&self) -> &http::Method {
        &self.parts.method
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.level == IdempotencyLevel::ReadOnly
    }

    pub(super) fn response_deadline(&self) -> Option<ResponseDeadline> {
        self.parts.extensions.get().copied()
    }

    pub(super) fn key(&self) -> RequestKey {
        RequestKey::new(&self.parts, &self.body)
    }
}

/// Reads a body without waiting for further data. If the body is incomplete or too long, the error
/// is a body with the same content.
fn read(mut body: Body) -> Result<Bytes, Body> {
    let mut content = BytesMut::new();
    let mut frames = Vec::new();
    // `None` means that the next frame has not arrived yet. No task is woken when it arrives, but
    // the transport polls the body again.
    while let Some(frame) = body.frame().now_or_never() {
        let Some(frame) = frame else {
            return Ok(content.freeze());
        };
        let data = frame.as_ref().ok().and_then(Frame::data_ref);
        // The body is too long, is broken, or has trailers.
        let cannot_buffer = match data {
            Some(data) if content.len() + data.len() <= BODY_BYTES_MAX => {
                content.extend_from_slice(data);
                false
            }
            Some(_) | None => true,
        };
        frames.push(frame);
        if cannot_buffer {
            break;
        }
    }
    if frames.is_empty() {
        return Err(body);
    }
    let frames = stream::iter(frames).chain(BodyStream::new(body));
    Err(Body::new(StreamBody::new(frames)))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    fn body(frames: Vec<Frame<Bytes>>) -> Body {
        let frames = frames.into_iter().map(Ok::<_, Infallible>);
        Body::new(StreamBody::new(stream::iter(frames)))
    }

    async fn collected(body: Body) -> Bytes {
        body.collect().await.unwrap().to_bytes()
    }

    #[test]
    fn complete_body_is_read() {
        let frames = ["a", "b"].map(|text| Frame::data(Bytes::from(text)));
        assert_eq!(read(body(frames.into())).unwrap(), "ab");
        assert_eq!(read(Body::empty()).unwrap(), "");
    }

    #[tokio::test]
    async fn other_bodies_are_unchanged() {
        let long = vec![b'x'; BODY_BYTES_MAX];
        let frames = vec![
            Frame::data(Bytes::from("a")),
            Frame::data(Bytes::from(long)),
            Frame::data(Bytes::from("b")),
        ];
        let unread = read(body(frames)).unwrap_err();
        let content = collected(unread).await;
        assert_eq!(content.len(), BODY_BYTES_MAX + 2);
        assert!(content.starts_with(b"ax") && content.ends_with(b"xb"));

        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        let frames = stream::unfold(receiver, |mut receiver| async move {
            let frame = Frame::data(Bytes::from_static(receiver.recv().await?));
            Some((Ok::<_, Infallible>(frame), receiver))
        });
        sender.send(b"a".as_slice()).await.unwrap();
        let unread = read(Body::new(StreamBody::new(frames))).unwrap_err();
        let sending = async move { sender.send(b"b").await.unwrap() };
        let (content, ()) = tokio::join!(collected(unread), sending);
        assert_eq!(content, "ab");
    }
}
