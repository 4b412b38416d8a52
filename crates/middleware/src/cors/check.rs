//! [`Cors`]: checks the origin of requests, and sets the CORS headers of responses.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use axum::body::Body;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS,
        ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS,
        ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD,
        ORIGIN, VARY,
    },
};

use super::OriginPattern;
use crate::{
    error::{Error, Result, reasons},
    path::{HostMap, HostPatterns},
};

/// The response headers that permit a page to read the response.
static PERMISSION_HEADERS: [HeaderName; 3] = [
    ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_ALLOW_CREDENTIALS,
    ACCESS_CONTROL_EXPOSE_HEADERS,
];

/// The permissions of web pages of other sites.
#[derive(Clone, Debug)]
pub struct CorsRules {
    /// The origins of the pages. Pages of all other origins get no access.
    pub origins: Vec<OriginPattern>,
    /// The methods that pages may use, separated by commas.
    pub methods: HeaderValue,
    /// The headers that pages may send, separated by commas; `None` for all.
    pub headers: Option<HeaderValue>,
    /// The response headers that pages may read, separated by commas.
    pub exposed_headers: HeaderValue,
    /// Whether browsers send cookies and client certificates.
    pub credentials: bool,
    /// How long browsers remember the response to a preflight request.
    pub max_age: Duration,
}

/// Checks the origin of requests. Clones share the rules.
#[derive(Clone, Debug, Default)]
pub struct Cors {
    rules: Arc<ArcSwap<HostMap<Arc<CorsRules>>>>,
}

impl Cors {
    /// Uses these rules from the next request on. Without rules, requests and responses are not
    /// changed.
    pub fn set(&self, rules: Option<CorsRules>) {
        self.set_for_hosts(rules.map(|rules| (HostPatterns::default(), rules)));
    }

    /// Like [`set`](Self::set). A request gets the rules that name its host most closely, and
    /// of those the first.
    #[doc(hidden)]
    pub fn set_for_hosts(&self, rules: impl IntoIterator<Item = (HostPatterns, CorsRules)>) {
        let mut by_host = HostMap::default();
        for (hosts, rules) in rules {
            by_host.add(&hosts, Arc::new(rules));
        }
        self.rules.store(Arc::new(by_host));
    }

    /// Checks a request. `None` without rules.
    pub(crate) fn check(&self, request: &Request<Body>) -> Option<CorsCheck> {
        let rules = self.rules.load().closest(request)?.clone();
        let mut origins = request.headers().get_all(ORIGIN).iter();
        let (origin, other) = (origins.next(), origins.next());
        let is_listed = |origin: &&HeaderValue| {
            let text = origin.to_str().unwrap_or_default();
            rules.origins.iter().any(|pattern| pattern.matches(text))
        };
        let listed = origin.filter(is_listed).filter(|_| other.is_none());
        Some(CorsCheck {
            origin: listed.cloned(),
            rules,
        })
    }
}

/// The result of applying the rules to a request.
#[derive(Debug)]
pub(crate) struct CorsCheck {
    rules: Arc<CorsRules>,
    /// The origin of the page that sent the request, if it is listed.
    origin: Option<HeaderValue>,
}

impl CorsCheck {
    /// Whether a page of a listed origin sent the request.
    pub(crate) fn has_listed_origin(&self) -> bool {
        self.origin.is_some()
    }

    /// The response to a preflight request; `None` for any other request. Fails if the origin is
    /// not listed (403).
    pub(crate) fn preflight(&self, request: &Request<Body>) -> Result<Option<Response<Body>>> {
        let request_headers = request.headers();
        let is_preflight = *request.method() == Method::OPTIONS
            && request_headers.contains_key(ORIGIN)
            && request_headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
        if !is_preflight {
            return Ok(None);
        }
        if !self.has_listed_origin() {
            return Err(Error::of(&reasons::ORIGIN_NOT_ALLOWED));
        }

        let rules = &self.rules;
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, rules.methods.clone());

        // Without a list in the rules, all headers are allowed that the page wants to send.
        let wanted = || request_headers.get(ACCESS_CONTROL_REQUEST_HEADERS).cloned();
        if let Some(names) = rules.headers.clone().or_else(wanted) {
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names);
        }
        headers.insert(ACCESS_CONTROL_MAX_AGE, rules.max_age.as_secs().into());
        Ok(Some(response))
    }

    /// Sets the headers that tell the browser whether the page may read a response. They replace
    /// those of a service behind this server.
    pub(crate) fn set_headers(&self, headers: &mut HeaderMap) {
        for name in &PERMISSION_HEADERS {
            headers.remove(name);
        }

        // Caches must not give the response to pages of other origins.
        headers.append(VARY, HeaderValue::from_static("origin"));

        let Some(origin) = &self.origin else {
            return;
        };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());

        let exposed = self.rules.exposed_headers.clone();
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
        if self.rules.credentials {
            let value = HeaderValue::from_static("true");
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTED: &str = "https://shop.example.com";

    fn cors(headers: Option<&'static str>) -> Cors {
        let cors = Cors::default();
        cors.set(Some(CorsRules {
            origins: vec![OriginPattern::parse(LISTED).unwrap()],
            methods: HeaderValue::from_static("GET, PUT"),
            headers: headers.map(HeaderValue::from_static),
            exposed_headers: HeaderValue::from_static("x-trace-id"),
            credentials: true,
            max_age: Duration::from_secs(60),
        }));
        cors
    }

    fn preflight(origin: &str) -> Request<Body> {
        let request = Request::options("/users")
            .header("origin", origin)
            .header("access-control-request-method", "PUT")
            .header("access-control-request-headers", "x-a,x-b");
        request.body(Body::empty()).unwrap()
    }

    #[test]
    fn listed_origins_get_the_rules() {
        let request = preflight(LISTED);
        for (headers, allowed) in [(None, "x-a,x-b"), (Some("x-c"), "x-c")] {
            let check = cors(headers).check(&request).unwrap();
            let mut response = check.preflight(&request).unwrap().unwrap();
            check.set_headers(response.headers_mut());
            assert_eq!(response.status(), 204);

            for (name, value) in [
                ("access-control-allow-origin", LISTED),
                ("access-control-allow-methods", "GET, PUT"),
                ("access-control-allow-headers", allowed),
                ("access-control-allow-credentials", "true"),
                ("access-control-max-age", "60"),
                ("vary", "origin"),
            ] {
                assert_eq!(response.headers()[name], value, "{name}");
            }
        }
    }

    #[test]
    fn other_origins_get_nothing() {
        let mut two = preflight(LISTED);
        two.headers_mut().append("origin", LISTED.parse().unwrap());
        for request in [preflight("https://evil.example"), preflight("null"), two] {
            let check = cors(None).check(&request).unwrap();
            let error = check.preflight(&request).unwrap_err();
            assert!(error.is(&reasons::ORIGIN_NOT_ALLOWED));
            let mut headers = HeaderMap::new();
            headers.insert("access-control-allow-origin", "*".parse().unwrap());
            check.set_headers(&mut headers);
            assert_eq!(headers.keys_len(), 1, "{headers:?}");
        }
    }

    #[test]
    fn only_preflight_requests_are_answered() {
        let mut request = preflight(LISTED);
        request
            .headers_mut()
            .remove("access-control-request-method");
        let check = cors(None).check(&request).unwrap();
        assert!(check.preflight(&request).unwrap().is_none());
        assert!(Cors::default().check(&request).is_none());
    }
}
