//! [`RequestBody`]: the body of a gRPC-web request, decoded from base64.

use std::{
    fmt::Display,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::body::Body;
use base64::{DecodeError, Engine, prelude::BASE64_STANDARD};
use bytes::{Bytes, BytesMut};
use http_body::Frame;

use crate::error::{Error, reasons};

/// Decodes the body of a request, which the client has sent as base64.
pub(super) struct RequestBody {
    body: Body,
    /// The characters after the last complete group of four.
    incomplete: BytesMut,
}

impl RequestBody {
    pub(super) fn new(body: Body) -> Self {
        Self {
            body,
            incomplete: BytesMut::new(),
        }
    }

    /// Decodes the next part of the text.
    fn decode(&mut self, text: &[u8]) -> Result<Vec<u8>, DecodeError> {
        self.incomplete.extend_from_slice(text);
        let complete = self.incomplete.len() / 4 * 4;
        decode(&self.incomplete.split_to(complete))
    }
}

/// Decodes groups of four characters. A client can send several encoded texts one after the other, so
/// there can be padding before the end.
fn decode(mut text: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut decoded = Vec::new();
    while !text.is_empty() {
        let padding = text.iter().position(|character| *character == b'=');
        let end = padding.map_or(text.len(), |position| position / 4 * 4 + 4);
        let (encoded, rest) = text.split_at(end);
        BASE64_STANDARD.decode_vec(encoded, &mut decoded)?;
        text = rest;
    }
    Ok(decoded)
}

fn invalid_base64(cause: impl Display) -> axum::Error {
    let error = Error::of(&reasons::BAD_REQUEST);
    let cause = format!("the body of the gRPC-web request is not valid base64: {cause}");
    axum::Error::new(error.with_source(cause))
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        loop {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else {
                // `split` empties the buffer, so the error is returned only once.
                let rest = self.incomplete.split();
                return Poll::Ready(match rest.is_empty() {
                    true => None,
                    false => Some(Err(invalid_base64(
                        "the last group of characters is incomplete",
                    ))),
                });
            };

            // gRPC requests have no trailers.
            let Ok(text) = frame?.into_data() else {
                continue;
            };

            let decoded = self.decode(&text).map_err(invalid_base64)?;
            if !decoded.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(decoded.into()))));
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.incomplete.is_empty() && self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;
    use http_body_util::BodyExt;

    use super::*;

    async fn decoded(parts: &[&'static str]) -> Option<Bytes> {
        let parts: Vec<_> = parts
            .iter()
            .map(|part| Ok::<_, Infallible>(*part))
            .collect();
        let body = RequestBody::new(Body::from_stream(stream::iter(parts)));
        let collected = body.collect().await.ok()?;
        Some(collected.to_bytes())
    }

    #[tokio::test]
    async fn text_can_be_split_and_padded_anywhere() {
        for parts in [
            &["aGVsbG8gd29ybGQ="][..],
            &["a", "GVsb", "G8gd29", "ybGQ="],
            &["aGVsbG8=", "IHdvcmxk"],
            &["aGVsbG8=IHdvcmxk"],
            &["aA==ZWxsbyB3b3JsZA=="],
        ] {
            let found = decoded(parts).await;
            assert_eq!(found.as_deref(), Some(&b"hello world"[..]), "{parts:?}");
        }
        assert_eq!(decoded(&[]).await.as_deref(), Some(&b""[..]));
    }

    #[tokio::test]
    async fn invalid_base64_is_refused() {
        for text in ["aGVsbG8", "aGV%", "====", "aGVsb=8="] {
            assert_eq!(decoded(&[text]).await, None, "{text}");
        }
    }
}
