//! HTML pages that a gateway serves.

use axum::response::{Html, IntoResponse, Response};
use http::header;

/// Only scripts of the gateway itself can run, so content from a user cannot inject one.
/// The pages need nothing from other sites.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; \
     connect-src 'self'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; \
     frame-ancestors 'none'";

/// A page.
pub fn html(text: impl IntoResponse) -> Response {
    let policy = [(header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY)];
    (policy, Html(text)).into_response()
}

/// The script of a page.
pub fn script(text: &'static str) -> Response {
    let kind = [(header::CONTENT_TYPE, "text/javascript; charset=utf-8")];
    (kind, text).into_response()
}
