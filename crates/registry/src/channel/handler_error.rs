//! [`HandlerError`]: errors of an application that look like failures of its server.

use http::HeaderMap;

/// An error that a handler of Kitex has returned. Kitex sends all of them as `INTERNAL`.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandlerError {
    /// A refusal with a status code of the application.
    Business(i64),
    /// Any other error. grpc-go sends these as `UNKNOWN`.
    Plain,
}

impl HandlerError {
    /// Reads the trailers of a call that has failed.
    pub fn of(trailers: &HeaderMap) -> Option<Self> {
        if let Some(code) = trailers.get("biz-status") {
            return code.to_str().ok()?.parse().ok().map(Self::Business);
        }
        let message = trailers.get("grpc-message")?.as_bytes();
        let is_plain = trailers.get("grpc-status")? == "13" && message.ends_with(b"[biz error]");
        is_plain.then_some(Self::Plain)
    }
}
