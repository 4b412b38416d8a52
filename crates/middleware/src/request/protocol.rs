//! Whether a request is HTTP or gRPC, and how errors are sent over each.

use axum::{body::Body, response::IntoResponse};
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode::Indifferent, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, Request, Response, StatusCode, header};
use http_body::Frame;
use tonic::{Code, Status};

use crate::{
    error::{Error, table},
    headers::contains,
    request::RequestContext,
};

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// An extension of a request that its service can take twice, so that it may be retried. Only a
/// declaration adds it, such as an option of a route or of a method, and never a header alone.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Repeatable;

/// The protocol of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Plain HTTP.
    Http,
    /// gRPC.
    Grpc,
}

impl Protocol {
    /// Detects the protocol by the content type: `application/grpc`, alone or followed by `+` or
    /// `;`.
    pub fn of<B>(request: &Request<B>) -> Self {
        let kind = request.headers().get(header::CONTENT_TYPE);
        let kind = kind.map(|kind| kind.as_bytes()).unwrap_or_default();
        match kind.strip_prefix(b"application/grpc") {
            Some(b"" | [b'+' | b';', ..]) => Self::Grpc,
            Some(_) | None => Self::Http,
        }
    }

    /// The name in logs and metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Grpc => "grpc",
        }
    }

    /// The response for an error.
    pub fn error_response(self, error: Error) -> Response<Body> {
        match self {
            Self::Http => error.into_response(),
            Self::Grpc => {
                if let Some(context) = RequestContext::current() {
                    context.set_error(&error);
                }
                Status::from(error).into_http()
            }
        }
    }

    /// The last frame of a response body that fails after the headers were sent. gRPC responses end
    /// with the error in the trailers. HTTP responses are aborted, because their status was sent
    /// already.
    pub fn error_frame(self, error: Error) -> Result<Frame<Bytes>, axum::Error> {
        match self {
            Self::Http => Err(axum::Error::new(error)),
            Self::Grpc => {
                let mut trailers = HeaderMap::new();
                let added = Status::from(error).add_header(&mut trailers);
                added.map_err(axum::Error::new)?;
                Ok(Frame::trailers(trailers))
            }
        }
    }
}

/// Whether a request or a response has the header `Upgrade: websocket`.
pub fn is_websocket(headers: &HeaderMap) -> bool {
    let protocol = headers.get(header::UPGRADE);
    protocol.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// The gRPC code in a response's headers or trailers. If the headers have no code, it follows in
/// the trailers.
#[doc(hidden)]
pub fn grpc_code(headers: &HeaderMap) -> Option<Code> {
    let status = contains(headers, &GRPC_STATUS).then(|| &headers[GRPC_STATUS])?;
    Some(Code::from_bytes(status.as_bytes()))
}

/// The gRPC status in the headers or trailers of a service. Invalid details are left out, because tonic
/// would panic on them.
#[doc(hidden)]
pub fn grpc_status(headers: &HeaderMap) -> Option<Status> {
    let config = GeneralPurposeConfig::new().with_decode_padding_mode(Indifferent);
    let base64 = GeneralPurpose::new(&alphabet::STANDARD, config);
    let details = headers.get(Status::GRPC_STATUS_DETAILS);
    if details.is_none_or(|details| base64.decode(details).is_ok()) {
        return Status::from_header_map(headers);
    }
    let mut headers = headers.clone();
    headers.remove(Status::GRPC_STATUS_DETAILS);
    Status::from_header_map(&headers)
}

/// The HTTP status for log and metrics. gRPC responses always have the HTTP status 200, so their
/// status is derived from the gRPC code.
pub(crate) fn http_status(protocol: Protocol, status: StatusCode, grpc: Option<Code>) -> u16 {
    match (protocol, grpc) {
        (Protocol::Grpc, Some(code)) => table::http_from_grpc(code),
        (Protocol::Grpc, None) | (Protocol::Http, _) => status.as_u16(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_is_detected_by_its_content_type() {
        for (kind, protocol) in [
            ("application/grpc", Protocol::Grpc),
            ("application/grpc+proto", Protocol::Grpc),
            ("application/grpc;x=y", Protocol::Grpc),
            ("application/grpc-web", Protocol::Http),
            ("application/json", Protocol::Http),
        ] {
            let request = Request::builder()
                .header("content-type", kind)
                .body(())
                .unwrap();
            assert_eq!(Protocol::of(&request), protocol, "{kind}");
        }
        assert_eq!(Protocol::of(&Request::new(())), Protocol::Http);
    }
}
