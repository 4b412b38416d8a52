//! [`FormBody`]: the body of an HTML form.

use axum::{
    body::Body,
    extract::{FromRequest, Request},
};
use http::{HeaderMap, header};

use super::TextFields;
use crate::{
    admit::body,
    error::{Error, Result, reasons},
};

/// The media type of forms without files.
const MEDIA_TYPE: &str = "application/x-www-form-urlencoded";

/// The fields of an HTML form without files.
///
/// A service accepts forms only below the path in
/// `Service::forms_below`.
#[derive(Debug)]
pub struct FormBody(pub TextFields);

impl<S: Send + Sync> FromRequest<S> for FormBody {
    type Rejection = Error;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self> {
        let (head, body) = request.into_parts();
        let bytes = body::read(body).await?;
        TextFields::parse(text(&head.headers, &bytes)?).map(Self)
    }
}

/// The text of a form. Fails if the body is something else.
#[doc(hidden)]
pub fn text<'a>(headers: &HeaderMap, body: &'a [u8]) -> Result<&'a str> {
    if !media_type(headers).eq_ignore_ascii_case(MEDIA_TYPE) {
        return Err(unsupported(MEDIA_TYPE));
    }
    std::str::from_utf8(body).map_err(|_not_a_form| Error::of(&reasons::INVALID_PARAM))
}

/// The media type of a body, without its parameters. Empty if the body is still compressed, because
/// the middleware does not support its compression.
pub(super) fn media_type(headers: &HeaderMap) -> &str {
    let kind = headers.get(header::CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    match headers.contains_key(header::CONTENT_ENCODING) {
        true => "",
        false => kind.split(';').next().unwrap_or_default().trim(),
    }
}

/// The error for a body that does not have the media type `kind`.
pub(super) fn unsupported(kind: &str) -> Error {
    let message = format!("only {kind} is accepted here; it can be compressed with gzip");
    Error::of(&reasons::UNSUPPORTED_MEDIA_TYPE).with_message(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::validate::fields;

    fn form(kind: &str, text: &'static str) -> Request<Body> {
        let request = http::Request::post("/").header("content-type", kind);
        request.body(Body::from(text)).unwrap()
    }

    #[tokio::test]
    async fn fields_are_read_and_validated() {
        let body = "name=Li+Lei&email=nobody&age=x&other=1";
        let request = form("application/x-www-form-urlencoded; charset=UTF-8", body);
        let FormBody(mut fields) = FormBody::from_request(request, &()).await.unwrap();
        assert_eq!(fields.text(&fields::NAME).as_deref(), Some("Li Lei"));
        fields.text(&fields::EMAIL);
        fields.integer(&fields::age(0));
        let error = fields.finish().unwrap_err();
        let violations = error.violations().iter();
        let rules: Vec<_> = violations.map(|violation| &*violation.rule).collect();
        assert_eq!(rules, ["email", "integer"]);
    }

    #[tokio::test]
    async fn other_types_are_refused() {
        let request = form("application/json", "{}");
        let error = FormBody::from_request(request, &()).await.unwrap_err();
        assert!(error.is(&reasons::UNSUPPORTED_MEDIA_TYPE));
    }
}
