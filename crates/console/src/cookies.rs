//! The cookies of requests and responses.

use axum::response::Response;
use http::{HeaderMap, HeaderValue, header};

pub(crate) const ACCESS_COOKIE: &str = "catena_access";
pub(crate) const REFRESH_COOKIE: &str = "catena_refresh";

/// The cookies that a response sets.
pub(crate) struct Cookies {
    is_https: bool,
    values: Vec<String>,
}

impl Cookies {
    pub(crate) fn of(request: &HeaderMap) -> Self {
        let is_https = |name| {
            request
                .get(name)
                .is_some_and(|it| it.as_bytes().starts_with(b"https"))
        };
        Self {
            is_https: ["origin", "referer", "x-forwarded-proto"]
                .into_iter()
                .any(is_https),
            values: Vec::new(),
        }
    }

    /// An empty token removes its cookie.
    pub(crate) fn set_tokens(&mut self, access: &str, refresh: &str) {
        let secure = if self.is_https { "; Secure" } else { "" };
        for (name, token) in [(ACCESS_COOKIE, access), (REFRESH_COOKIE, refresh)] {
            let age = if token.is_empty() { "; Max-Age=0" } else { "" };
            // The default path is that of the pages, including the prefix of a proxy.
            let attributes = "HttpOnly; SameSite=Strict";
            self.values
                .push(format!("{name}={token}; {attributes}{secure}{age}"));
        }
    }

    pub(crate) fn add_to(self, mut response: Response) -> Response {
        for value in self.values.into_iter().flat_map(HeaderValue::try_from) {
            response.headers_mut().append(header::SET_COOKIE, value);
        }
        response
    }
}

pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Other programs on this host can have set cookies that are not text.
    let lines = headers.get_all(header::COOKIE).into_iter();
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    pairs.find(|pair| pair.0 == name).map(|pair| pair.1)
}
