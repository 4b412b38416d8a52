//! Checks the `Origin` header of WebSocket handshakes.
//!
//! Browsers let any page open a WebSocket to any server and read its messages. Only this header
//! distinguishes such a page from a program. Other requests need no check, because browsers do not
//! let pages read responses of other sites. The chain skips these checks for the origins that
//! [`cors`](crate::cors) lists.

use axum::body::Body;
use http::{HeaderName, Request, header};

use super::{content, host};
use crate::error::{Error, Result, reasons};

/// The header in which a browser says whether the page has the origin of the request.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Refuses an upgrade by a page of another origin (403). Programs do not send the header.
pub fn admit(request: &Request<Body>) -> Result<()> {
    match request.headers().contains_key(header::UPGRADE) {
        true => refuse_other_origins(request),
        false => Ok(()),
    }
}

/// Checks a request that is passed on to another service, which can have any content. Refuses what
/// a page of another origin can send without a preflight request (403): upgrades, and writes that
/// are not JSON.
pub fn admit_forwarded(request: &Request<Body>) -> Result<()> {
    if !request.headers().contains_key(header::ORIGIN) {
        return Ok(());
    }
    match content::admit(request) {
        Ok(()) => admit(request),
        Err(_other_content) => refuse_other_origins(request),
    }
}

fn refuse_other_origins(request: &Request<Body>) -> Result<()> {
    let mut origins = request.headers().get_all(header::ORIGIN).iter();
    let Some(origin) = origins.next() else {
        return Ok(());
    };

    let authority = host::authority(request)?;
    let origin = origin.to_str().unwrap_or_default();
    let is_same_origin = origin
        .split_once("://")
        .is_some_and(|(_scheme, host)| host.eq_ignore_ascii_case(authority));

    // Behind a proxy, `Host` can have the address of this server. Pages cannot set this header.
    let site = request.headers().get(FETCH_SITE);
    let is_same_origin = is_same_origin || site.is_some_and(|site| site == "same-origin");
    match is_same_origin && origins.next().is_none() {
        true => Ok(()),
        false => Err(Error::of(&reasons::ORIGIN_NOT_ALLOWED)),
    }
}

/// Refuses all requests from browsers (403), for paths that accept HTML forms, which any page can
/// send.
///
/// Browsers send `Origin`, `Referer` or `Sec-Fetch-Site` with each write of a page. Other clients send
/// none of them. `Sec-Fetch-Mode` is no sign of a browser: Node's `fetch()` sends it too.
pub fn refuse_browsers(request: &Request<Body>) -> Result<()> {
    let is_from_browser = |name: &HeaderName| {
        *name == header::ORIGIN || *name == header::REFERER || *name == FETCH_SITE
    };
    match request.headers().keys().any(is_from_browser) {
        true => Err(Error::of(&reasons::ORIGIN_NOT_ALLOWED)),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upgrade(origins: &[&str]) -> Request<Body> {
        let mut request = Request::get("/events")
            .header("host", "localhost:8080")
            .header("upgrade", "websocket");
        for origin in origins {
            request = request.header("origin", *origin);
        }
        request.body(Body::empty()).unwrap()
    }

    #[test]
    fn programs_and_pages_of_the_same_origin_may_upgrade() {
        for origins in [
            &[][..],
            &["http://localhost:8080"],
            &["https://LOCALHOST:8080"],
        ] {
            assert!(admit(&upgrade(origins)).is_ok(), "{origins:?}");
        }
    }

    #[test]
    fn pages_of_other_origins_may_not_upgrade() {
        for origins in [
            &["http://evil.example"][..],
            &["http://localhost"],
            &["http://localhost:3000"],
            &["http://localhost:8080.evil.example"],
            &["http://evil.example/localhost:8080"],
            &["null"],
            &[""],
            &["http://localhost:8080", "http://evil.example"],
        ] {
            let error = admit(&upgrade(origins)).unwrap_err();
            assert!(error.is(&reasons::ORIGIN_NOT_ALLOWED), "{origins:?}");
        }
    }

    #[test]
    fn browsers_are_recognised_by_their_headers() {
        for header in ["origin", "referer", "sec-fetch-site"] {
            let mut request = upgrade(&[]);
            request
                .headers_mut()
                .insert("sec-fetch-mode", "cors".parse().unwrap());
            assert!(refuse_browsers(&request).is_ok());
            let name: http::HeaderName = header.parse().unwrap();
            request.headers_mut().insert(name, "x".parse().unwrap());
            assert!(refuse_browsers(&request).is_err(), "{header}");
        }
    }

    #[test]
    fn forms_of_other_origins_are_not_forwarded() {
        for (content_type, origin, is_admitted) in [
            ("multipart/form-data", "http://localhost:8080", true),
            ("multipart/form-data", "http://evil.example", false),
            ("application/grpc", "http://evil.example", false),
            // Browsers ask the server before they send this.
            ("application/json", "http://evil.example", true),
        ] {
            let request = Request::post("/upload")
                .header("host", "localhost:8080")
                .header("origin", origin)
                .header("content-type", content_type);
            let request = request.body(Body::from("x")).unwrap();
            let admitted = admit_forwarded(&request).is_ok();
            assert_eq!(admitted, is_admitted, "{content_type} {origin}");
        }
        assert!(admit_forwarded(&upgrade(&["http://evil.example"])).is_err());
    }

    #[test]
    fn the_browser_can_confirm_the_origin_behind_a_proxy() {
        for (site, is_admitted) in [("same-origin", true), ("same-site", false)] {
            let mut request = upgrade(&["https://shop.example.com"]);
            request
                .headers_mut()
                .insert(FETCH_SITE, site.parse().unwrap());
            assert_eq!(admit(&request).is_ok(), is_admitted, "{site}");
        }
    }

    #[test]
    fn requests_without_upgrade_need_no_origin() {
        let mut request = upgrade(&["http://evil.example"]);
        request.headers_mut().remove("upgrade");
        assert!(admit(&request).is_ok());
    }
}
