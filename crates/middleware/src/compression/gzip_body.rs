//! [`GzipBody`]: compresses a body while it arrives.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    Error,
    body::{Body, HttpBody},
};
use bytes::Bytes;
use http_body::Frame;

use super::encoder::Encoder;

/// Each part can be decompressed as soon as it arrives, so no stream is delayed.
pub(super) struct GzipBody {
    /// What was read from `source` before.
    first: Bytes,
    source: Body,
    /// Created for the first data, so that a response that still waits for them needs none.
    encoder: Option<Encoder>,
    has_ended: bool,
    trailers: Option<Frame<Bytes>>,
}

impl GzipBody {
    pub(super) fn new(first: Bytes, source: Body) -> Self {
        Self {
            first,
            source,
            encoder: None,
            has_ended: false,
            trailers: None,
        }
    }
}

impl HttpBody for GzipBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let body = self.get_mut();
        if body.has_ended {
            return Poll::Ready(body.trailers.take().map(Ok));
        }

        let frame = if body.first.is_empty() {
            ready!(Pin::new(&mut body.source).poll_frame(cx)).transpose()?
        } else {
            Some(Frame::data(mem::take(&mut body.first)))
        };
        let encoder = body.encoder.take().unwrap_or_else(Encoder::new);
        let compressed = match frame.as_ref().and_then(Frame::data_ref) {
            Some(last) if body.source.is_end_stream() => {
                body.has_ended = true;
                encoder.finish(last)
            }
            Some(data) => body.encoder.insert(encoder).part(data),
            None => {
                body.has_ended = true;
                body.trailers = frame;
                encoder.finish(&[])
            }
        };
        Poll::Ready(Some(Ok(Frame::data(
            compressed.map_err(Error::new)?.into(),
        ))))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};

    use flate2::write::GzDecoder;
    use futures_util::{FutureExt, stream};
    use http_body_util::BodyExt;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn each_part_can_be_read_before_the_next_one_arrives() {
        let mut random = StdRng::seed_from_u64(1);
        let parts = [1, 0, 100, 70_000, 3, 32_768, 5000]
            .map(|length| Vec::from_iter((0..length).map(|_| random.random::<u8>())));
        let source = stream::iter(parts.clone().map(io::Result::Ok));
        let mut body = GzipBody::new(Bytes::new(), Body::from_stream(source));

        let mut decoder = GzDecoder::new(Vec::new());
        for part in parts.into_iter().chain([Vec::new()]) {
            let frame = body.frame().now_or_never().unwrap().unwrap().unwrap();
            decoder.write_all(frame.data_ref().unwrap()).unwrap();
            decoder.flush().unwrap();
            assert!(mem::take(decoder.get_mut()) == part, "{} bytes", part.len());
        }
        decoder.finish().unwrap();
    }
}
