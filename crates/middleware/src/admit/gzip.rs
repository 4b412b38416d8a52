//! Request bodies that are compressed with gzip.

use std::{
    io::{self, Write},
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::body::Body;
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use http::{HeaderMap, Request, header};
use http_body::Frame;

use crate::error::{Error, Result, reasons};

/// Whether a body is compressed with gzip, and with nothing else.
pub(super) fn is_gzip(headers: &HeaderMap) -> bool {
    let mut encodings = headers.get_all(header::CONTENT_ENCODING).iter();
    let encoding = encodings.next().map(|encoding| encoding.as_bytes());
    let is_gzip =
        |name: &[u8]| name.eq_ignore_ascii_case(b"gzip") || name.eq_ignore_ascii_case(b"x-gzip");
    encoding.is_some_and(is_gzip) && encodings.next().is_none()
}

/// Decompresses the body of a request. Reading the body fails if it has more than `bytes_max` bytes
/// after decompression (413), or if it is not valid gzip data (400).
pub(super) fn decompress(request: Request<Body>, bytes_max: u64) -> Request<Body> {
    let (mut head, body) = request.into_parts();
    head.headers.remove(header::CONTENT_ENCODING);
    head.headers.remove(header::CONTENT_LENGTH);
    let output = Output {
        bytes: Vec::new(),
        left: bytes_max,
    };
    let body = Body::new(GzipBody {
        body,
        decoder: Some(MultiGzDecoder::new(output)),
    });
    Request::from_parts(head, body)
}

/// A decompressed request body.
struct GzipBody {
    body: Body,
    /// `None` after the end and after an error.
    decoder: Option<MultiGzDecoder<Output>>,
}

/// Collects decompressed bytes. A small body can become very large, so each write checks the limit.
struct Output {
    bytes: Vec<u8>,
    left: u64,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(left) = self.left.checked_sub(bytes.len() as u64) else {
            return Err(io::Error::other(Error::of(&reasons::BODY_TOO_LARGE)));
        };
        self.left = left;
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl GzipBody {
    /// Decompresses the next part of the body. `None` is the end of the body.
    fn decompress(&mut self, piece: Option<Frame<Bytes>>) -> Result<Bytes> {
        let Some(mut decoder) = self.decoder.take() else {
            return Ok(Bytes::new());
        };

        let decompressed = match piece.map(Frame::into_data) {
            Some(Ok(data)) => decoder.write_all(&data),
            Some(Err(_trailers)) => Ok(()),
            None => decoder.try_finish(),
        };
        decompressed.map_err(|error| match error.downcast::<Error>() {
            Ok(error) => error,
            Err(error) => Error::of(&reasons::MALFORMED_GZIP).with_source(error),
        })?;

        let bytes = std::mem::take(&mut decoder.get_mut().bytes);
        self.decoder = Some(decoder);
        Ok(bytes.into())
    }
}

impl http_body::Body for GzipBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        while self.decoder.is_some() {
            let piece = ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose();
            let is_end = matches!(piece, Ok(None));
            let bytes = match piece {
                Ok(piece) => self.decompress(piece).map_err(axum::Error::new),
                Err(error) => Err(error),
            };
            if is_end || bytes.is_err() {
                self.decoder = None;
            }

            match bytes {
                Ok(bytes) if bytes.is_empty() => {}
                bytes => return Poll::Ready(Some(bytes.map(Frame::data))),
            }
        }
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        self.decoder.is_none()
    }
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, write::GzEncoder};
    use http_body_util::StreamBody;

    use super::*;
    use crate::admit::body;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    /// Decompresses a body that arrives in pieces.
    async fn decompressed(compressed: &[u8], step: usize, bytes_max: u64) -> Result<Bytes> {
        let pieces: Vec<_> = compressed
            .chunks(step)
            .map(|piece| Ok::<_, axum::Error>(Frame::data(Bytes::copy_from_slice(piece))))
            .collect();
        let body = Body::new(StreamBody::new(futures_util::stream::iter(pieces)));
        let request = Request::post("/")
            .header("content-encoding", "gzip")
            .header("content-length", compressed.len())
            .body(body);
        let request = decompress(request.unwrap(), bytes_max);
        assert!(request.headers().is_empty());
        body::read(request.into_body()).await
    }

    #[tokio::test]
    async fn bodies_are_decompressed_however_they_are_split() {
        let text = "0123456789".repeat(10_000);
        let (first, second) = text.as_bytes().split_at(70_000);
        let members = [gzip(first), gzip(second)].concat();
        for step in [1, 7, members.len()] {
            let bytes = decompressed(&members, step, 100_000).await.unwrap();
            assert_eq!(bytes, text, "{step}");
        }
    }

    #[tokio::test]
    async fn large_and_damaged_bodies_are_refused() {
        let valid = gzip(&[0; 1 << 20]);
        let mut damaged = valid.clone();
        let last = damaged.len() - 1;
        damaged[last] ^= 1;

        for (compressed, reason) in [
            (&valid[..], &reasons::BODY_TOO_LARGE),
            (&valid[..100], &reasons::MALFORMED_GZIP),
            (&damaged[..], &reasons::MALFORMED_GZIP),
            (&b"{}"[..], &reasons::MALFORMED_GZIP),
            (&b""[..], &reasons::MALFORMED_GZIP),
        ] {
            let bytes_max = match reason.code {
                413 => (1 << 20) - 1,
                _ => 1 << 20,
            };
            let error = decompressed(compressed, 1000, bytes_max).await;
            assert!(error.unwrap_err().is(reason), "{}", reason.name);
        }
    }

    #[test]
    fn only_gzip_is_decompressed() {
        for (encodings, is_supported) in [
            (&["gzip"][..], true),
            (&["X-GZIP"], true),
            (&["br"], false),
            (&["gzip, gzip"], false),
            (&["gzip", "gzip"], false),
            (&[], false),
        ] {
            let mut headers = HeaderMap::new();
            for encoding in encodings {
                headers.append("content-encoding", encoding.parse().unwrap());
            }
            assert_eq!(is_gzip(&headers), is_supported, "{encodings:?}");
        }
    }
}
