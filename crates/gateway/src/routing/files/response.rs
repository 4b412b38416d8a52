//! The response with a file: validators, conditions, ranges (RFC 9110, sections 13 and 14) and gzip.

use std::{
    fs::{File, Metadata},
    io,
    ops::{Bound, Range},
    os::unix::fs::MetadataExt,
    time::{Duration, SystemTime},
};

use axum::{body::Body, extract::Request, response::Response};
use catena_app::ForwardedResponse;
use catena_middleware::compression::{Compression, accepts_gzip};
use headers::{
    ContentRange, ETag, HeaderMapExt, IfMatch, IfModifiedSince, IfNoneMatch, IfRange,
    IfUnmodifiedSince, LastModified,
};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

use super::{body::body, contents::Contents};

/// Reproducible builds give all their files one time: Nix in 1970, buildpacks in 1980, npm in 1985.
const FIXED_TIME_MAX: i64 = 499_162_500;

/// The dates of HTTP end with the year 9999.
const SECONDS_MAX: i64 = 253_402_300_799;

pub(super) struct OpenFile {
    pub(super) file: File,
    pub(super) metadata: Metadata,
    pub(super) media_type: &'static str,
}

impl OpenFile {
    pub(super) fn respond(
        self,
        request: &Request,
        compression: Option<&Compression>,
    ) -> io::Result<Response> {
        let (asked, size) = (request.headers(), self.metadata.len());
        let can_compress = compression.is_some_and(|setting| setting.suits(self.media_type, size));
        let has_body = request.method() != Method::HEAD;
        let compresses =
            can_compress && has_body && !asked.contains_key(header::RANGE) && accepts_gzip(asked);
        let contents = Contents::of(&self.file, &self.metadata)?;
        let validators = Validators::of(&self.metadata, contents, compresses);

        let mut headers = HeaderMap::with_capacity(8);
        headers.typed_insert(validators.tag.clone());
        headers.typed_insert(LastModified::from(validators.modified));
        if can_compress {
            headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
        }
        if let Some(status) = validators.failed_condition(asked) {
            return Ok(response(status, headers, Body::empty()));
        }

        let (status, range) = match validators.range(asked, size) {
            None => (StatusCode::OK, 0..size),
            Some(range) if range.is_empty() => {
                headers.typed_insert(ContentRange::unsatisfied_bytes(size));
                return Ok(response(
                    StatusCode::RANGE_NOT_SATISFIABLE,
                    headers,
                    Body::empty(),
                ));
            }
            Some(range) => {
                headers.typed_insert(
                    ContentRange::bytes(range.clone(), size).map_err(io::Error::other)?,
                );
                (StatusCode::PARTIAL_CONTENT, range)
            }
        };

        let media_type = match contents.needs_charset && self.media_type.starts_with("text/") {
            true => format!("{}; charset=utf-8", self.media_type)
                .try_into()
                .map_err(io::Error::other)?,
            false => HeaderValue::from_static(self.media_type),
        };
        headers.insert(header::CONTENT_TYPE, media_type);
        if compresses {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        } else {
            headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
            headers.insert(header::CONTENT_LENGTH, (range.end - range.start).into());
        }

        let body = match has_body {
            true => body(self.file, range, compresses)?,
            false => Body::empty(),
        };
        Ok(response(status, headers, body))
    }
}

fn response(status: StatusCode, headers: HeaderMap, body: Body) -> Response {
    let mut response = Response::new(body);
    (*response.status_mut(), *response.headers_mut()) = (status, headers);
    if status.is_client_error() {
        response.extensions_mut().insert(ForwardedResponse);
    }
    response
}

/// The tag changes with each release, and is the same on all gateways where that is possible.
struct Validators {
    tag: ETag,
    /// In whole seconds.
    modified: SystemTime,
}

impl Validators {
    fn of(metadata: &Metadata, contents: Contents, is_compressed: bool) -> Self {
        let (seconds, nanos) = match metadata.mtime() {
            ..=FIXED_TIME_MAX => (metadata.ctime(), metadata.ctime_nsec()),
            seconds => (seconds, metadata.mtime_nsec()),
        };
        let version = match contents.checksum {
            Some(checksum) => format!("{checksum:x}"),
            // A whole second can be the fixed time of a build.
            None if nanos == 0 => format!("{:x}.{:x}", metadata.ctime(), metadata.ctime_nsec()),
            None => format!("{seconds:x}.{nanos:x}"),
        };

        let weak = if is_compressed { "W/" } else { "" };
        let tag = format!("{weak}\"{version}-{:x}\"", metadata.len());
        Self {
            tag: tag.parse().expect("it has only digits and punctuation"),
            modified: SystemTime::UNIX_EPOCH
                + Duration::from_secs(seconds.clamp(0, SECONDS_MAX).cast_unsigned()),
        }
    }

    fn failed_condition(&self, asked: &HeaderMap) -> Option<StatusCode> {
        let is_expected = match asked.typed_get::<IfMatch>() {
            Some(tags) => tags.precondition_passes(&self.tag),
            None => asked
                .typed_get::<IfUnmodifiedSince>()
                .is_none_or(|time| time.precondition_passes(self.modified)),
        };

        let is_cached = match asked.typed_get::<IfNoneMatch>() {
            Some(tags) => !tags.precondition_passes(&self.tag),
            // As in nginx, the time must be equal, because a rollback brings back older files.
            None => asked
                .typed_get()
                .is_some_and(|time: IfModifiedSince| self.modified == SystemTime::from(time)),
        };
        match is_expected {
            true => is_cached.then_some(StatusCode::NOT_MODIFIED),
            false => Some(StatusCode::PRECONDITION_FAILED),
        }
    }

    /// The requested bytes; empty if the file has none of them. `None` for the whole file, which is also
    /// the response to several ranges.
    fn range(&self, asked: &HeaderMap, size: u64) -> Option<Range<u64>> {
        let ranges = asked.typed_get::<headers::Range>()?;
        let current = [
            IfRange::etag(self.tag.clone()),
            IfRange::date(self.modified),
        ];
        let is_current =
            !asked.contains_key(header::IF_RANGE) || current.contains(&asked.typed_get()?);
        match Vec::from_iter(ranges.satisfiable_ranges(size).take(2))[..] {
            _ if !is_current || size == 0 => None,
            [(Bound::Included(start), Bound::Included(last))] => {
                Some(start..last.saturating_add(1).min(size))
            }
            [(Bound::Included(start), Bound::Unbounded)] => Some(start..size),
            _ => None,
        }
    }
}
