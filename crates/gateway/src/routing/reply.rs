//! [`Reply`]: the response of a route without an upstream.

use axum::{
    Extension,
    body::Body,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use catena_app::ForwardedResponse;
use catena_middleware::{Error, Result, path::PathPattern, reasons};
use http::{HeaderValue, Method, Request, StatusCode, header};

use super::settings::Template;

#[derive(Clone, Debug)]
pub(super) enum Reply {
    /// Without a status, the redirect is permanent.
    Redirect(Template, Option<StatusCode>),
    Text(StatusCode, Bytes),
}

impl Reply {
    /// `path` is that of the route.
    pub(super) fn respond<B>(&self, path: &PathPattern, request: &Request<B>) -> Result<Response> {
        match self {
            Self::Redirect(template, status) => {
                let location = with_query(template.fill(path, request), request.uri().query());
                let mut response = permanent_redirect(request.method(), location)?;
                *response.status_mut() = status.unwrap_or(response.status());
                Ok(response)
            }
            Self::Text(status, body) => {
                let kind = (!body.is_empty())
                    .then_some([(header::CONTENT_TYPE, "text/plain; charset=utf-8")]);
                Ok((
                    *status,
                    kind,
                    Extension(ForwardedResponse),
                    Body::from(body.clone()),
                )
                    .into_response())
            }
        }
    }
}

/// Adds the query of a request to a location. As in nginx, a final `?` drops the query.
pub(super) fn with_query(mut location: String, query: Option<&str>) -> String {
    let fragment = location.split_off(location.find('#').unwrap_or(location.len()));
    if location.ends_with('?') {
        location.pop();
    } else if let Some(query) = query {
        location.push(if location.contains('?') { '&' } else { '?' });
        location.push_str(query);
    }
    location + &fragment
}

/// Responds with 301 to reads, and with 308 to writes, so that clients keep their method and body.
pub(crate) fn permanent_redirect(method: &Method, mut location: String) -> Result<Response> {
    if location.starts_with('/') {
        // For browsers, `//name` and `/\name` are other sites.
        location = format!("/{}", location.trim_start_matches(['/', '\\']));
    }
    let location =
        HeaderValue::try_from(location).map_err(|_| Error::of(&reasons::INVALID_PATH))?;
    let status = match *method {
        Method::GET | Method::HEAD => StatusCode::MOVED_PERMANENTLY,
        _ => StatusCode::PERMANENT_REDIRECT,
    };
    Ok((status, [(header::LOCATION, location)]).into_response())
}

/// Responds with 405, or with 204 to `OPTIONS`.
pub(super) fn other_methods(method: &Method, allowed: &[Method]) -> Response {
    let mut names = Vec::from_iter(allowed.iter().map(Method::as_str));
    names.extend(allowed.contains(&Method::GET).then_some("HEAD"));
    names.sort_unstable();
    names.dedup();
    let allow = [(header::ALLOW, names.join(", "))];
    match *method {
        Method::OPTIONS => (StatusCode::NO_CONTENT, allow).into_response(),
        _ => (allow, Error::of(&reasons::METHOD_NOT_ALLOWED)).into_response(),
    }
}
