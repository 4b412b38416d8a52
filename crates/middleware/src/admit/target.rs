//! Checks the path and the size of the headers.

use std::{
    borrow::Cow,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use axum::body::Body;
pub use catena_text::percent_decode as decode;
use catena_text::percent_decode_lossy;
use http::Request;

use crate::error::{Error, Result, reasons};

/// The default for the longest request target, in bytes.
pub const TARGET_BYTES_MAX: usize = 8 << 10;

/// The default for the largest total size of all header names and values, in bytes.
pub const HEADER_BYTES_MAX: usize = 16 << 10;

/// The default for the most headers of a request.
pub const HEADERS_MAX: usize = 100;

/// The smallest read buffer that hyper accepts.
const BUFFER_BYTES_MIN: usize = 8 << 10;

static TARGET_BYTES: AtomicUsize = AtomicUsize::new(TARGET_BYTES_MAX);
static HEADER_BYTES: AtomicUsize = AtomicUsize::new(HEADER_BYTES_MAX);
static HEADERS: AtomicUsize = AtomicUsize::new(HEADERS_MAX);

/// The limits for the head of a request. They apply to all servers of the process.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct HeadLimits {
    /// The longest request target, in bytes.
    pub target_bytes: usize,
    /// The largest total size of all header names and values, in bytes.
    pub header_bytes: usize,
    /// The most headers.
    pub headers: usize,
}

impl HeadLimits {
    /// Sets the limits of the process. Call it before a server starts: the buffers of open
    /// connections keep their size.
    pub fn set(self) {
        TARGET_BYTES.store(self.target_bytes, Relaxed);
        HEADER_BYTES.store(self.header_bytes, Relaxed);
        HEADERS.store(self.headers, Relaxed);
    }

    pub(crate) fn current() -> Self {
        Self {
            target_bytes: TARGET_BYTES.load(Relaxed),
            header_bytes: HEADER_BYTES.load(Relaxed),
            headers: HEADERS.load(Relaxed),
        }
    }

    /// The largest head that a connection reads. It is above the limits, so that [`admit`] can
    /// refuse a request with an error that names the limit.
    pub(crate) fn buffer_bytes(self) -> usize {
        (2 * (self.target_bytes + self.header_bytes)).max(BUFFER_BYTES_MIN)
    }
}

/// Refuses targets (414) and headers (431) that are too long, and paths that other software could
/// interpret as a different path (400): paths with dot segments (plain or encoded), with invalid
/// escapes, with NUL, or that are not UTF-8. `%2F` is allowed; it is part of its segment.
pub fn admit(request: &Request<Body>) -> Result<()> {
    admit_with(request, decode)
}

/// Like [`admit`], for a request that another server handles. Its path need not be UTF-8: old links
/// have names in GBK or Latin-1.
#[doc(hidden)]
pub fn admit_forwarded(request: &Request<Body>) -> Result<()> {
    admit_with(request, percent_decode_lossy)
}

/// Decodes a segment, or refuses it.
type Decode = fn(&str) -> Option<String>;

fn admit_with(request: &Request<Body>, decode: Decode) -> Result<()> {
    let limits = HeadLimits::current();
    let target = request.uri().path_and_query();
    if target.is_some_and(|target| target.as_str().len() > limits.target_bytes) {
        return Err(Error::of(&reasons::URI_TOO_LONG));
    }

    let headers = request.headers();
    let bytes: usize = headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum();
    if bytes > limits.header_bytes || headers.len() > limits.headers {
        return Err(Error::of(&reasons::HEADERS_TOO_LARGE));
    }

    let path = request.uri().path();
    let may_be_ambiguous = path.bytes().any(|byte| matches!(byte, b'.' | b'%'));
    if !may_be_ambiguous || path.split('/').all(|segment| is_plain(segment, decode)) {
        Ok(())
    } else {
        Err(Error::of(&reasons::INVALID_PATH))
    }
}

/// Whether other software interprets a segment in the same way.
fn is_plain(segment: &str, decode: Decode) -> bool {
    match segment.contains('%') {
        true => decode(segment).is_some_and(|text| !has_dots(&text) && !text.contains('\0')),
        false => !has_dots(segment),
    }
}

/// Whether a segment is a dot segment, or contains one for software that treats an encoded slash or
/// a backslash as a slash, or that drops parameters: `a%2F..%2Fb`, `..;a`.
fn has_dots(segment: &str) -> bool {
    let mut parts = segment.as_bytes().split(|byte| b"/\\".contains(byte));
    parts.any(|part| {
        matches!(
            part,
            b"." | b".." | [b'.', b';', ..] | [b'.', b'.', b';', ..]
        )
    })
}

/// Removes the empty segments of a path, as a service behind a proxy may do. Rules for paths use the
/// result, because otherwise a different spelling of a path could avoid its rule.
pub fn normalize(path: &str) -> Cow<'_, str> {
    let mut pairs = path.as_bytes().windows(2);
    if !pairs.any(|pair| pair == b"//") && (path == "/" || !path.ends_with('/')) {
        return path.into();
    }
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    format!("/{}", segments.collect::<Vec<_>>().join("/")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str) -> Result<()> {
        admit(&Request::get(path).body(Body::empty()).unwrap())
    }

    #[test]
    fn ambiguous_paths_are_refused() {
        for path in [
            "/..",
            "/a/../b",
            "/a/.",
            "/%2e%2E/x",
            "/.%2e",
            "/a/b%2F..%2f..%2Fc",
            "/a/b%2F%2e",
            "/a/..%5Cb",
            "/a/b\\..",
            "/%zz",
            "/%2",
            "/a%00",
            "/%ff",
            "/%c3%28",
        ] {
            assert!(get(path).unwrap_err().is(&reasons::INVALID_PATH), "{path}");
        }

        for path in [
            "/",
            "/a%2Fb",
            "/a%2F..b",
            "/...",
            "/.well-known/x",
            "/%E7%94%A8",
            "/a?q=%zz",
        ] {
            assert!(get(path).is_ok(), "{path}");
        }
    }

    #[test]
    fn spellings_of_a_path_have_one_normal_form() {
        for (path, expected) in [
            ("/users/7", "/users/7"),
            ("//users//7/", "/users/7"),
            ("/users/7/", "/users/7"),
            ("/", "/"),
            ("//", "/"),
        ] {
            assert_eq!(normalize(path), expected, "{path}");
        }
    }

    #[test]
    fn long_targets_and_headers_are_refused() {
        let path = format!("/{}", "a".repeat(TARGET_BYTES_MAX));
        assert!(get(&path).unwrap_err().is(&reasons::URI_TOO_LONG));
        let mut request = Request::new(Body::empty());
        let value = "a".repeat(HEADER_BYTES_MAX).parse().unwrap();
        request.headers_mut().insert("x-long", value);
        assert!(admit(&request).unwrap_err().is(&reasons::HEADERS_TOO_LARGE));
    }
}
