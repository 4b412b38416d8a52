//! [`Compression`]: decides which responses are compressed.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use axum::{
    body::{Body, HttpBody},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use flate2::CompressError;
use futures_util::future::poll_immediate;
use http::{HeaderMap, HeaderValue, header};
use http_body_util::BodyExt;
use tokio::task::yield_now;

use super::{encoder::Encoder, gzip_body::GzipBody};
use crate::{
    error::{Error, reasons},
    integrity::{self, KeepEncoding},
};

/// Smaller responses fit into one packet anyway.
const BYTES_MIN: usize = 1 << 10;

/// Larger responses are not compressed, because a response that has arrived is compressed in memory.
const BYTES_MAX: usize = 2 << 20;

/// After compressing this many bytes, the task yields to other requests of the thread.
const CHUNK_BYTES: usize = 64 << 10;

/// Compresses responses for clients that accept gzip. Clones share the setting.
#[derive(Clone, Debug)]
pub struct Compression {
    is_on: Arc<AtomicBool>,
}

impl Compression {
    /// Creates the middleware. `is_on` is whether it compresses responses.
    pub fn new(is_on: bool) -> Self {
        Self {
            is_on: Arc::new(AtomicBool::new(is_on)),
        }
    }

    /// Turns compression on or off, from the next response on.
    pub fn set(&self, is_on: bool) {
        self.is_on.store(is_on, Relaxed);
    }

    /// Whether a file of this type and size should be compressed.
    #[doc(hidden)]
    pub fn suits(&self, media_type: &str, bytes: u64) -> bool {
        bytes >= BYTES_MIN as u64 && self.is_on.load(Relaxed) && is_text(media_type.as_bytes())
    }

    /// Compresses a response if that is useful and the client [accepts gzip](accepts_gzip).
    pub async fn apply(&self, accepts_gzip: bool, mut response: Response) -> Response {
        if !self.is_on.load(Relaxed) || !is_compressible(&response) {
            return response;
        }
        // Caches must not give a compressed response to clients that do not accept it.
        let vary = HeaderValue::from_static("accept-encoding");
        response.headers_mut().append(header::VARY, vary);
        match accepts_gzip {
            true if length(&response).is_none() => compress_in_parts(response, Bytes::new()),
            // Boxed, so that the futures of all other requests stay small.
            true => Box::pin(compress(response)).await,
            false => response,
        }
    }
}

/// Never waits for the body, so that a slow upstream delays neither the headers nor the first part.
async fn compress(mut response: Response) -> Response {
    let compressed = match read_arrived(response.body_mut()).await {
        Ok(Arrived::Part(bytes)) => return compress_in_parts(response, bytes.into()),
        Ok(Arrived::All(bytes)) => gzip(&bytes).await.map_err(Error::internal),
        // Only the response of another service can end too early.
        Err(error) => Err(match Error::find(&error) {
            // For example, the client's token was revoked.
            Some(error) => error.clone(),
            None => Error::of(&reasons::BAD_UPSTREAM_RESPONSE).with_source(error),
        }),
    };

    let (mut head, _) = response.into_parts();
    let bytes = match compressed {
        Ok(bytes) => bytes,
        Err(error) => return error.into_response(),
    };
    head.headers
        .insert(header::CONTENT_LENGTH, bytes.len().into());

    declare_gzip(&mut head.headers);
    Response::from_parts(head, Body::from(bytes))
}

/// What a body has without waiting.
enum Arrived {
    All(Vec<u8>),
    Part(Vec<u8>),
}

async fn read_arrived(body: &mut Body) -> Result<Arrived, axum::Error> {
    let mut bytes = Vec::new();
    while let Some(next) = poll_immediate(body.frame()).await {
        let Some(frame) = next.transpose()? else {
            return Ok(Arrived::All(bytes));
        };
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    Ok(Arrived::Part(bytes))
}

/// `first` has been read from the body.
fn compress_in_parts(mut response: Response, first: Bytes) -> Response {
    response.headers_mut().remove(header::CONTENT_LENGTH);
    declare_gzip(response.headers_mut());
    response.map(|body| Body::new(GzipBody::new(first, body)))
}

fn declare_gzip(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    // A client that resumes a download would mix compressed and plain bytes.
    headers.remove(header::ACCEPT_RANGES);
}

fn length(response: &Response) -> Option<u64> {
    let declared = || {
        response
            .headers()
            .get(header::CONTENT_LENGTH)?
            .to_str()
            .ok()?
            .parse()
            .ok()
    };
    response.body().size_hint().exact().or_else(declared)
}

async fn gzip(mut bytes: &[u8]) -> Result<Vec<u8>, CompressError> {
    let (mut encoder, mut parts) = (Encoder::new(), Vec::new());
    while bytes.len() > CHUNK_BYTES {
        let (chunk, rest) = bytes.split_at(CHUNK_BYTES);
        parts.extend(encoder.part(chunk)?);
        bytes = rest;
        yield_now().await;
    }
    parts.extend(encoder.finish(bytes)?);
    Ok(parts)
}

/// Whether a response is a text of a suitable size that is not compressed yet.
fn is_compressible(response: &Response) -> bool {
    // Most responses are small, and need no further checks.
    let length = length(response);
    if length.is_some_and(|bytes| !(BYTES_MIN as u64..=BYTES_MAX as u64).contains(&bytes)) {
        return false;
    }

    let mut has_text = false;
    for (name, value) in response.headers() {
        match *name {
            header::CONTENT_TYPE => has_text = is_text(value.as_bytes()),
            // Trailers can have a checksum.
            header::CONTENT_ENCODING | header::CONTENT_RANGE | header::TRAILER => return false,
            header::ETAG if !value.as_bytes().starts_with(b"W/") => return false,
            _ if integrity::protects_body(name, value) => return false,
            _ => {}
        }
    }

    has_text
        && !matches!(response.status().as_u16(), ..200 | 204 | 304)
        && response.extensions().get::<KeepEncoding>().is_none()
}

/// Whether a media type is a text, or WebAssembly, which also becomes much smaller.
fn is_text(media_type: &[u8]) -> bool {
    let (kind, format) = integrity::kind_and_format(media_type);
    let is_format = |name: &str| format.eq_ignore_ascii_case(name.as_bytes());
    match kind.eq_ignore_ascii_case(b"text") {
        true => !is_format("event-stream"),
        // gRPC and Connect compress their messages themselves.
        false if media_type.starts_with(b"application/grpc") => false,
        false if media_type.starts_with(b"application/connect+") => false,
        false => ["json", "xml", "javascript", "yaml", "wasm"]
            .into_iter()
            .any(is_format),
    }
}

/// Whether `Accept-Encoding` includes gzip, and the request does not say `no-transform`.
pub fn accepts_gzip(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(header::ACCEPT_ENCODING).iter();
    let items = lists.flat_map(|list| list.to_str().unwrap_or_default().split(','));
    let (mut gzip, mut others) = (None, None);
    for item in items {
        let (name, parameters) = item.split_once(';').unwrap_or((item, ""));
        let quality = parameters.trim().strip_prefix("q=");
        let is_accepted = quality.is_none_or(|quality| {
            let quality: f32 = quality.trim().parse().unwrap_or(0.0);
            quality > 0.0
        });
        match name.trim() {
            name if name.eq_ignore_ascii_case("gzip") => gzip = Some(is_accepted),
            "*" => others = Some(is_accepted),
            _ => {}
        }
    }

    let controls = || headers.get_all(header::CACHE_CONTROL).iter();
    gzip.or(others).unwrap_or(false) && !controls().any(integrity::has_no_transform)
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read};

    use axum::body::to_bytes;
    use flate2::read::GzDecoder;
    use futures_util::{FutureExt, StreamExt, stream};

    use super::*;

    #[tokio::test]
    async fn responses_are_compressed_completely() {
        let text = "0123456789".repeat(20_000);
        let response = compress(text.clone().into_response()).await;
        assert_eq!(response.headers()["content-encoding"], "gzip");
        let length = response.headers()["content-length"].to_str().unwrap();
        let length: usize = length.parse().unwrap();
        let bytes = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert_eq!(bytes.len(), length);
        let mut read = String::new();
        GzDecoder::new(&bytes[..])
            .read_to_string(&mut read)
            .unwrap();
        assert_eq!(read, text);
    }

    #[test]
    fn response_with_a_length_does_not_wait_for_its_end() {
        let parts = stream::iter([io::Result::Ok("first")]).chain(stream::pending());
        let response = ([(header::CONTENT_LENGTH, "9000")], Body::from_stream(parts));
        let mut response = compress(response.into_response()).now_or_never().unwrap();
        assert!(!response.headers().contains_key(header::CONTENT_LENGTH));

        let frame = response.body_mut().frame().now_or_never().unwrap();
        let compressed = frame.unwrap().unwrap().into_data().unwrap();
        let mut read = [0; 5];
        GzDecoder::new(&compressed[..])
            .read_exact(&mut read)
            .unwrap();
        assert_eq!(&read, b"first");
    }

    #[tokio::test]
    async fn the_error_of_a_response_is_returned() {
        let lost = io::Error::other("connection lost");
        for (error, status) in [
            (axum::Error::new(lost), 502),
            (axum::Error::new(Error::of(&reasons::UNAUTHENTICATED)), 401),
        ] {
            let frames = stream::iter([Err::<Vec<u8>, _>(error)]);
            let response = compress(Response::new(Body::from_stream(frames))).await;
            assert_eq!(response.status(), status);
        }
    }

    #[test]
    fn only_texts_of_some_length_are_compressible() {
        let json = ("content-type", "application/json");
        for (bytes, headers, expected) in [
            (BYTES_MIN, &[json][..], true),
            (BYTES_MIN - 1, &[json], false),
            (BYTES_MAX + 1, &[json], false),
            (5000, &[("content-type", "text/html; charset=utf-8")], true),
            (5000, &[("content-type", "image/svg+xml")], true),
            (5000, &[("content-type", "image/png")], false),
            (5000, &[("content-type", "text/event-stream")], false),
            (5000, &[json, ("content-encoding", "br")], false),
            (
                5000,
                &[json, ("cache-control", "private, no-transform")],
                false,
            ),
            (5000, &[json, ("content-md5", "x")], false),
            (5000, &[json, ("etag", r#""7""#)], false),
            (5000, &[json, ("etag", "7")], false),
            (5000, &[json, ("etag", r#"W/"7""#)], true),
        ] {
            let mut response = Response::new(Body::from(vec![b' '; bytes]));
            for (name, value) in headers {
                response.headers_mut().insert(*name, value.parse().unwrap());
            }
            assert_eq!(is_compressible(&response), expected, "{bytes} {headers:?}");
        }

        let stream = Body::from_stream(stream::pending::<io::Result<Vec<u8>>>());
        let mut response = Response::new(stream);
        response
            .headers_mut()
            .insert(json.0, json.1.parse().unwrap());
        assert!(is_compressible(&response));
    }

    #[test]
    fn clients_choose_the_compression() {
        for (accepted, expected) in [
            ("gzip, deflate, br", true),
            ("br;q=1.0, GZIP;q=0.8", true),
            ("*", true),
            ("gzip;q=0, *", false),
            ("*, gzip; q=0", false),
            ("*;q=0", false),
            ("identity", false),
            ("", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("accept-encoding", accepted.parse().unwrap());
            assert_eq!(accepts_gzip(&headers), expected, "{accepted}");
        }
    }
}
