//! [`GrpcWebCall`]: translates a request to gRPC, and its response back.

use std::mem;

use axum::body::Body;
use http::{HeaderValue, Request, Response, header};

use super::{request_body::RequestBody, response_body::ResponseBody};

/// The content type of gRPC. The format of the messages can follow, as in `application/grpc+proto`.
const GRPC: &str = "application/grpc";

/// How the bytes of a body are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Binary,
    Base64,
}

impl Encoding {
    /// The content type, without the format of the messages.
    const fn content_type(self) -> &'static str {
        match self {
            Self::Binary => "application/grpc-web",
            Self::Base64 => "application/grpc-web-text",
        }
    }
}

/// A gRPC-web request that is handled as a gRPC request.
#[derive(Debug)]
pub(crate) struct GrpcWebCall {
    response_encoding: Encoding,
}

impl GrpcWebCall {
    /// Translates a gRPC-web request to gRPC. Returns `None` for all other requests, and does not
    /// change them.
    pub(crate) fn begin(request: &mut Request<Body>) -> Option<Self> {
        let headers = request.headers();
        let (encoding, format) = parse_content_type(headers.get(header::CONTENT_TYPE)?)?;
        let content_type = HeaderValue::try_from(format!("{GRPC}{format}")).ok()?;
        let accepted = headers.get(header::ACCEPT).and_then(parse_content_type);
        let response_encoding = accepted.map_or(encoding, |(accepted, _)| accepted);
        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, content_type);
        if encoding == Encoding::Base64 {
            headers.remove(header::CONTENT_LENGTH);
            let body = mem::take(request.body_mut());
            *request.body_mut() = Body::new(RequestBody::new(body));
        }
        Some(Self { response_encoding })
    }

    /// Translates the response. Responses that are not gRPC, such as the error page of a proxy, are
    /// not changed.
    pub(crate) fn response(self, mut response: Response<Body>) -> Response<Body> {
        let encoding = self.response_encoding;
        let content_type = response.headers().get(header::CONTENT_TYPE);
        let format = content_type.and_then(|content_type| format_after(GRPC, content_type));
        let content_type = format.map(|format| format!("{}{format}", encoding.content_type()));
        let Some(Ok(content_type)) = content_type.map(HeaderValue::try_from) else {
            return response;
        };
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, content_type);
        headers.remove(header::CONTENT_LENGTH);
        response.map(|body| Body::new(ResponseBody::new(body, encoding)))
    }
}

/// Returns the encoding that a content type of gRPC-web stands for, and the format of the messages, such
/// as `+proto`. Returns `None` for other content types.
fn parse_content_type(content_type: &HeaderValue) -> Option<(Encoding, &str)> {
    [Encoding::Binary, Encoding::Base64]
        .into_iter()
        .find_map(|encoding| {
            let format = format_after(encoding.content_type(), content_type)?;
            Some((encoding, format))
        })
}

/// The part of a content type after `prefix`: nothing, or text that begins with `+` or `;`.
fn format_after<'a>(prefix: &str, content_type: &'a HeaderValue) -> Option<&'a str> {
    let format = content_type.to_str().ok()?.strip_prefix(prefix)?;
    let is_same_type = format.is_empty() || format.starts_with(['+', ';']);
    is_same_type.then_some(format)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&str, &str)]) -> Request<Body> {
        let mut request = Request::post("/shop.Orders/Get");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(Body::from("AAAAAAA=")).unwrap()
    }

    #[test]
    fn content_types_are_translated_in_both_directions() {
        let (binary, text) = ("application/grpc-web", "application/grpc-web-text");
        for (content_type, accept, sent, returned) in [
            (binary, "*/*", "application/grpc", binary),
            (text, "*/*", "application/grpc", text),
            (binary, text, "application/grpc", text),
            (text, binary, "application/grpc", binary),
            (
                "application/grpc-web+proto",
                "*/*",
                "application/grpc+proto",
                binary,
            ),
        ] {
            let headers = [("content-type", content_type), ("accept", accept)];
            let mut request = request(&headers);
            let call = GrpcWebCall::begin(&mut request).unwrap();
            assert_eq!(request.headers()["content-type"], sent);
            let response = Response::builder().header("content-type", "application/grpc");
            let response = call.response(response.body(Body::empty()).unwrap());
            assert_eq!(response.headers()["content-type"], returned);
        }
    }

    #[test]
    fn other_requests_and_responses_are_not_changed() {
        for content_type in [
            "application/grpc",
            "application/grpc-webx",
            "application/json",
        ] {
            let mut request = request(&[("content-type", content_type)]);
            assert!(GrpcWebCall::begin(&mut request).is_none());
            assert_eq!(request.headers()["content-type"], content_type);
        }

        let call = GrpcWebCall {
            response_encoding: Encoding::Binary,
        };
        let page = Response::builder().header("content-type", "text/html");
        let page = call.response(page.body(Body::empty()).unwrap());
        assert_eq!(page.headers()["content-type"], "text/html");
    }

    #[test]
    fn the_length_of_base64_text_is_not_passed_on() {
        for (content_type, length) in [
            ("application/grpc-web", Some(8)),
            ("application/grpc-web-text", None),
        ] {
            let headers = [("content-type", content_type), ("content-length", "8")];
            let mut request = request(&headers);
            GrpcWebCall::begin(&mut request).unwrap();
            let has_length = request.headers().contains_key("content-length");
            assert_eq!(has_length, length.is_some());
            assert_eq!(http_body::Body::size_hint(request.body()).exact(), length);
        }
    }
}
