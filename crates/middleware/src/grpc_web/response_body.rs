//! [`ResponseBody`]: the body of a gRPC-web response, which ends with the trailers.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::body::Body;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::{BufMut, Bytes};
use http::HeaderMap;
use http_body::Frame;

use super::call::Encoding;
use crate::error::{Error, reasons};

/// The first byte of the frame with the trailers. Frames with messages begin with 0 or 1.
const TRAILERS: u8 = 0x80;

/// Translates the body of a gRPC response to gRPC-web: appends the trailers, and encodes all frames.
pub(super) struct ResponseBody {
    body: Body,
    encoding: Encoding,
    position: MessagePosition,
}

impl ResponseBody {
    pub(super) fn new(body: Body, encoding: Encoding) -> Self {
        Self {
            body,
            encoding,
            position: MessagePosition::default(),
        }
    }
}

/// How much of the current message has passed. A message is a flag, a length of four bytes, and its content.
#[derive(Default)]
struct MessagePosition {
    /// The part of the flag and the length that has passed, until both are complete.
    prefix: Vec<u8>,
    content_bytes_left: usize,
}

impl MessagePosition {
    fn advance(&mut self, mut data: &[u8]) {
        loop {
            let content_bytes = self.content_bytes_left.min(data.len());
            self.content_bytes_left -= content_bytes;
            let Some((byte, rest)) = data[content_bytes..].split_first() else {
                return;
            };
            data = rest;
            self.prefix.push(*byte);
            if let [_flag, a, b, c, d] = self.prefix[..] {
                self.content_bytes_left = u32::from_be_bytes([a, b, c, d]) as usize;
                self.prefix.clear();
            }
        }
    }

    fn is_within_message(&self) -> bool {
        !self.prefix.is_empty() || self.content_bytes_left > 0
    }
}

impl http_body::Body for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else {
            return Poll::Ready(None);
        };

        let bytes = match frame?.into_data() {
            Ok(messages) => {
                self.position.advance(&messages);
                messages
            }
            // The client would read the trailers as the rest of the message.
            Err(_trailers) if self.position.is_within_message() => {
                let error = Error::of(&reasons::BAD_UPSTREAM_RESPONSE);
                let error = error.with_source("the last message is incomplete");
                return Poll::Ready(Some(Err(axum::Error::new(error))));
            }
            Err(frame) => trailers_frame(&frame.into_trailers().unwrap_or_default()),
        };

        let bytes = match self.encoding {
            Encoding::Binary => bytes,
            // Each frame is encoded with padding of its own, so that the client can decode it at once.
            Encoding::Base64 => BASE64_STANDARD.encode(bytes).into(),
        };
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// The frame with the trailers: `name:value` lines, as in HTTP/1.1.
fn trailers_frame(trailers: &HeaderMap) -> Bytes {
    let mut lines = Vec::new();
    for (name, value) in trailers {
        lines.put_slice(name.as_str().as_bytes());
        lines.put_u8(b':');
        lines.put_slice(value.as_bytes());
        lines.put_slice(b"\r\n");
    }
    let mut frame = vec![TRAILERS];
    // HTTP/2 limits trailers to a few KiB.
    frame.put_u32(lines.len() as u32);
    frame.put_slice(&lines);
    frame.into()
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use http::HeaderValue;
    use http_body_util::{BodyExt, StreamBody};

    use super::*;

    /// A response with these parts, and the status OK.
    fn response(parts: impl Iterator<Item = &'static [u8]>, encoding: Encoding) -> ResponseBody {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", "0".parse().unwrap());
        let parts = parts.map(|part| Frame::data(Bytes::from_static(part)));
        let frames = parts.chain([Frame::trailers(trailers)]);
        let frames: Vec<_> = frames.map(Ok::<_, axum::Error>).collect();
        ResponseBody::new(Body::new(StreamBody::new(stream::iter(frames))), encoding)
    }

    async fn encoded(encoding: Encoding) -> Bytes {
        let parts = [&b"\0\0\0\0\x01x"[..]].into_iter();
        let collected = response(parts, encoding).collect().await.unwrap();
        assert!(collected.trailers().is_none());
        collected.to_bytes()
    }

    #[test]
    fn values_of_trailers_are_not_changed() {
        let mut trailers = HeaderMap::new();
        for value in [&b"100%25 %E4%BD%A0"[..], b"\xe4\xbd\xa0", b"AAE="] {
            trailers.append("x", HeaderValue::from_bytes(value).unwrap());
        }
        let expected = b"\x80\0\0\0\x23x:100%25 %E4%BD%A0\r\nx:\xe4\xbd\xa0\r\nx:AAE=\r\n";
        assert_eq!(trailers_frame(&trailers), &expected[..]);
    }

    #[tokio::test]
    async fn trailers_never_complete_a_message() {
        let messages = b"\0\0\0\0\x02ab\0\0\0\0\0\x01\0\0\0\x01c";
        for end in 0..=messages.len() {
            for part_bytes in 1..=messages.len() {
                let body = response(messages[..end].chunks(part_bytes), Encoding::Binary);
                let is_between_messages = [0, 7, 12, 18].contains(&end);
                let is_complete = body.collect().await.is_ok();
                assert_eq!(is_complete, is_between_messages, "{end} {part_bytes}");
            }
        }
    }

    #[tokio::test]
    async fn trailers_are_the_last_frame() {
        let expected = b"\0\0\0\0\x01x\x80\0\0\0\x0fgrpc-status:0\r\n";
        assert_eq!(encoded(Encoding::Binary).await, &expected[..]);
        let (message, trailers) = expected.split_at(6);
        let text = [message, trailers].map(|part| BASE64_STANDARD.encode(part));
        assert_eq!(encoded(Encoding::Base64).await, text.concat());
    }
}
