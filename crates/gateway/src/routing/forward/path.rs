//! The path that a service gets, and the way back for its redirects.
//!
//! A route applies its `rewrite`, and then puts the path of its `url` in front. With the path
//! `/shop/{*rest}`, the rewrite `/{*rest}` and the URL `http://10.0.0.7/v1`, a request for
//! `/shop/cart` becomes one for `/v1/cart`, and a redirect to `/v1/login` one to `/shop/login`.

use axum::body::Body;
use catena_middleware::error::{Error, Result};
use http::{HeaderMap, HeaderValue, Request, Uri, header, uri::PathAndQuery};

use super::UpstreamClient;
use crate::routing::settings::{BaseUrl, RouteSettings};

/// Changes the path of a request. If that only removes the start of the path, returns this prefix.
pub(super) fn for_service(
    request: &mut Request<Body>,
    route: &RouteSettings,
) -> Result<Option<HeaderValue>> {
    if route.rewrite.is_none() && route.base_path.is_empty() {
        return Ok(None);
    }

    let uri = request.uri();
    let mut target = route.upstream_path(uri.path());

    let prefix = removed_prefix(uri.path(), &target);
    let prefix = prefix.and_then(|prefix| HeaderValue::from_bytes(prefix.as_bytes()).ok());
    if let Some(query) = uri.query() {
        target.extend(["?", query]);
    }

    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(target).map_err(Error::internal)?);
    *request.uri_mut() = Uri::from_parts(parts).map_err(Error::internal)?;
    Ok(prefix)
}

/// The start of `original`, if `changed` is the rest of it.
fn removed_prefix<'a>(original: &'a str, changed: &str) -> Option<&'a str> {
    let original = original.trim_end_matches('/');
    let prefix = original.strip_suffix(changed.trim_end_matches('/'))?;
    // Services begin URLs with the prefix. For browsers, `//name` and `/\name` are other sites.
    let is_path = !prefix.strip_prefix('/')?.starts_with(['/', '\\']);
    is_path.then_some(prefix)
}

/// Changes a `Location` that leads to the service, so that it leads to the route.
pub(super) async fn correct_location(
    headers: &mut HeaderMap,
    route: &RouteSettings,
    upstream: &UpstreamClient,
) {
    let Some(Ok(location)) = headers.get(header::LOCATION).map(HeaderValue::to_str) else {
        return;
    };
    let path = match BaseUrl::split(location) {
        // The service knows its address from the `Host` header.
        Some((base, path)) if upstream.has_instance_at(&base).await => path,
        // No header tells the service that clients do not see the path of the `url`.
        None if !route.base_path.is_empty() => location,
        Some(_) | None => return,
    };
    if let Some(location) = for_client(path, route) {
        headers.insert(header::LOCATION, location);
    }
}

/// The `Location` for a path of the service; `None` if the route does not lead to it.
fn for_client(path: &str, route: &RouteSettings) -> Option<HeaderValue> {
    on_same_site(&route.client_path(path)?)
}

/// A `Location` without a host.
pub(super) fn on_same_site(path: &str) -> Option<HeaderValue> {
    // For browsers, `//name` and `/\name` are URLs of another site, also with tabs in between.
    let path = path.trim_start_matches(['/', '\\', '\t']);
    HeaderValue::try_from(format!("/{path}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_reported_only_if_the_rest_of_the_path_is_unchanged() {
        for (original, changed, prefix) in [
            ("/app/home", "/home", Some("/app")),
            ("/shops/7/app/", "/app/", Some("/shops/7")),
            ("/app", "/", Some("/app")),
            ("/app/", "/", Some("/app")),
            ("/old/home", "/v2/home", None),
            ("/myhome", "/home", None),
            ("/home", "/home", None),
            ("/", "/", None),
            ("//evil.example/home", "/home", None),
            ("/\\evil.example/home", "/home", None),
        ] {
            assert_eq!(removed_prefix(original, changed), prefix, "{original}");
        }
    }
}
