//! [`GzipBody`]: compresses a body of unknown length.

use std::{
    io::{self, Write},
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    Error,
    body::{Body, HttpBody},
};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http_body::Frame;

/// Each part can be decompressed as soon as it arrives, so no stream is delayed.
pub(crate) struct GzipBody {
    source: Body,
    /// `None` after the last data.
    encoder: Option<GzEncoder<Vec<u8>>>,
    trailers: Option<Frame<Bytes>>,
}

impl GzipBody {
    pub(crate) fn new(source: Body) -> Self {
        Self {
            source,
            encoder: Some(GzEncoder::new(Vec::new(), Compression::fast())),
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
        let Some(encoder) = &mut body.encoder else {
            return Poll::Ready(body.trailers.take().map(Ok));
        };

        let frame = ready!(Pin::new(&mut body.source).poll_frame(cx)).transpose()?;
        let data = frame.as_ref().and_then(Frame::data_ref);
        let compressed = compress(encoder, data).map_err(Error::new)?;
        if data.is_none() {
            body.encoder = None;
            body.trailers = frame;
        }
        Poll::Ready(Some(Ok(Frame::data(compressed))))
    }
}

/// `data` is `None` at the end.
fn compress(encoder: &mut GzEncoder<Vec<u8>>, data: Option<&Bytes>) -> io::Result<Bytes> {
    match data {
        Some(data) => {
            encoder.write_all(data)?;
            encoder.flush()?;
        }
        None => encoder.try_finish()?,
    }
    Ok(mem::take(encoder.get_mut()).into())
}

#[cfg(test)]
mod tests {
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
        let mut body = GzipBody::new(Body::from_stream(source));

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
