//! Accepts only `application/json` for writes and other requests with a body. The body can be
//! compressed with gzip.

use axum::body::Body;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, header, request::Parts};

use super::gzip;
use crate::{
    error::{Error, Result, reasons},
    language::Language,
    protocol::Protocol,
    request::RequestContext,
};

/// Refuses all content types except `application/json` (415). This excludes everything that an HTML
/// form or a page of another site can send. The chain admits gRPC requests separately, if gRPC is
/// served.
pub fn admit(request: &Request<Body>) -> Result<()> {
    let writes = matches!(
        *request.method(),
        Method::POST | Method::PUT | Method::PATCH
    );
    let grpc = Protocol::of(request) == Protocol::Grpc;
    let has_body = !http_body::Body::is_end_stream(request.body());
    if grpc || ((writes || has_body) && !is_json(request.headers())) {
        return Err(Error::of(&reasons::UNSUPPORTED_MEDIA_TYPE));
    }

    if is_encoded(request.headers()) && !gzip::is_gzip(request.headers()) {
        let message =
            Language::current().pick("只支持 gzip 压缩", "only gzip compression is supported");
        return Err(Error::of(&reasons::UNSUPPORTED_MEDIA_TYPE)
            .with_message(message)
            .with_metadata("header", "content-encoding"));
    }
    Ok(())
}

/// The error of [`admit`] for a request whose check is postponed.
#[derive(Clone)]
struct Postponed(Error);

/// Postpones the check of a request for a gRPC method. Only the handler knows whether the method
/// takes any content, and whether the body is empty. It must call [`admit_postponed`].
///
/// Pages of other sites can send such requests, so the chain checks their origin instead.
#[doc(hidden)]
pub fn postpone(request: &mut Request<Body>) {
    if let Err(error) = admit(request)
        && Protocol::of(request) == Protocol::Http
    {
        request.extensions_mut().insert(Postponed(error));
    }
}

/// Whether [`admit`] would refuse a request whose check is postponed.
pub(crate) fn is_postponed(request: &Request<Body>) -> bool {
    request.extensions().get::<Postponed>().is_some()
}

/// Checks a request with a body that is not empty, if [`postpone`] has postponed the check. With
/// `takes_any_type`, only a body that is still compressed is refused.
#[doc(hidden)]
pub fn admit_postponed(request: &Parts, takes_any_type: bool) -> Result<()> {
    let error = match request.extensions.get() {
        Some(Postponed(error)) if !takes_any_type => error.clone(),
        Some(_) if is_encoded(&request.headers) => {
            let message = Language::current().pick(
                "此请求体不能压缩，请去掉 Content-Encoding",
                "this body cannot be compressed: send it without Content-Encoding",
            );
            return Err(Error::of(&reasons::UNSUPPORTED_MEDIA_TYPE).with_message(message));
        }
        Some(_) | None => return Ok(()),
    };
    let accepted = accepted_for(&request.method, &error);
    Err(error.with_headers(accepted.into_iter().collect()))
}

fn is_encoded(headers: &HeaderMap) -> bool {
    let mut encodings = headers.get_all(header::CONTENT_ENCODING).iter();
    encodings.any(|encoding| encoding != "identity")
}

/// The response header that says what would have been accepted, if [`admit`] has refused a request
/// with this error. There is none for the content types of `PUT`.
pub(crate) fn accepted(
    context: &RequestContext,
    error: &Error,
) -> Option<(HeaderName, HeaderValue)> {
    if context.protocol() == Protocol::Grpc || !error.is(&reasons::UNSUPPORTED_MEDIA_TYPE) {
        return None;
    }
    accepted_for(context.method(), error)
}

fn accepted_for(method: &Method, error: &Error) -> Option<(HeaderName, HeaderValue)> {
    let is_encoding = error.metadata().contains_key("header");
    let (name, value) = match *method {
        _ if is_encoding => (header::ACCEPT_ENCODING, "gzip"),
        Method::POST => (HeaderName::from_static("accept-post"), "application/json"),
        Method::PATCH => (HeaderName::from_static("accept-patch"), "application/json"),
        _ => return None,
    };
    Some((name, HeaderValue::from_static(value)))
}

/// Whether the content type is `application/json`, with UTF-8 if a charset is given.
fn is_json(headers: &HeaderMap) -> bool {
    let mut kinds = headers.get_all(header::CONTENT_TYPE).iter();
    let (Some(kind), None) = (kinds.next(), kinds.next()) else {
        return false;
    };
    let mut parts = kind.to_str().unwrap_or_default().split(';').map(str::trim);
    let essence = parts.next().unwrap_or_default();
    essence.eq_ignore_ascii_case("application/json") && parts.all(is_utf8)
}

fn is_utf8(parameter: &str) -> bool {
    match parameter.split_once('=') {
        Some((name, value)) if name.trim().eq_ignore_ascii_case("charset") => {
            value.trim().trim_matches('"').eq_ignore_ascii_case("utf-8")
        }
        Some(_) | None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn post(kind: Option<&str>) -> Request<Body> {
        let request = Request::post("/users");
        let request = match kind {
            Some(kind) => request.header("content-type", kind),
            None => request,
        };
        request.body(Body::from("{}")).unwrap()
    }

    #[test]
    fn json_is_accepted() {
        for kind in [
            "application/json",
            "Application/JSON",
            "application/json; charset=UTF-8",
            "application/json;charset=\"utf-8\"",
        ] {
            assert!(admit(&post(Some(kind))).is_ok(), "{kind}");
        }
        assert!(admit(&Request::get("/").body(Body::empty()).unwrap()).is_ok());
    }

    #[test]
    fn only_gzip_is_accepted_as_compression() {
        for (encoding, is_accepted) in [("gzip", true), ("identity", true), ("br", false)] {
            let mut request = post(Some("application/json"));
            let headers = request.headers_mut();
            headers.insert("content-encoding", encoding.parse().unwrap());
            assert_eq!(admit(&request).is_ok(), is_accepted, "{encoding}");
        }
    }

    #[test]
    fn refusals_say_what_is_accepted() {
        let (json, text) = ("application/json", "text/plain");
        for (method, kind, expected) in [
            (Method::POST, text, Some(("accept-post", json))),
            (Method::PATCH, text, Some(("accept-patch", json))),
            (Method::PUT, text, None),
            (Method::PUT, json, Some(("accept-encoding", "gzip"))),
            (Method::POST, "application/grpc", None),
        ] {
            let mut request = post(Some(kind));
            *request.method_mut() = method;
            let encoding = HeaderValue::from_static("br");
            request.headers_mut().insert("content-encoding", encoding);
            let error = admit(&request).unwrap_err();
            let accepted = accepted(&RequestContext::new(&request), &error);
            let expected = expected.map(|(name, value)| {
                let value = HeaderValue::from_static(value);
                (HeaderName::from_static(name), value)
            });
            assert_eq!(accepted, expected, "{request:?}");
        }

        let context = RequestContext::new(&post(None));
        let other = Error::of(&reasons::BODY_TOO_LARGE);
        assert_eq!(accepted(&context, &other), None);
    }

    #[test]
    fn content_types_of_forms_are_refused() {
        for kind in [
            None,
            Some("text/plain"),
            Some("application/x-www-form-urlencoded"),
            Some("multipart/form-data; boundary=x"),
            Some("application/json; charset=gbk"),
            Some("application/jsonx"),
            Some("text/plain; application/json"),
            Some("application/grpc"),
        ] {
            let error = admit(&post(kind)).unwrap_err();
            assert!(error.is(&reasons::UNSUPPORTED_MEDIA_TYPE), "{kind:?}");
        }

        let empty = Request::post("/users").body(Body::empty()).unwrap();
        assert!(admit(&empty).is_err());
    }
}
