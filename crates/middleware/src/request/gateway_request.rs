//! [`GatewayRequest`]: the part of a request's context that only gateways have.

use std::{
    borrow::Cow,
    fmt::{self, Display},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use axum::response::Response;
use catena_util::secrets::attributes::without_secrets;
use http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, Version, header};
use parking_lot::Mutex;

/// A route from the configuration of a gateway.
pub trait ConfiguredRoute: Send + Sync {
    /// Changes the headers of each response, including the gateway's own errors.
    fn finish(&self, status: StatusCode, headers: &mut HeaderMap);

    /// Whether the route serves all paths below some prefix.
    fn is_catch_all(&self) -> bool;
}

/// The pages that a site shows to browsers in place of the gateway's own errors.
pub trait ErrorPages: Send + Sync {
    /// The HTML for a status, if there is any.
    fn page(&self, status: StatusCode) -> Option<Vec<u8>>;
}

/// The extension of a response with an [`Error`](crate::Error) in JSON.
#[derive(Clone, Copy)]
pub(crate) struct OwnError;

/// A request as the client has sent it, and what the gateway has learned about it since.
#[derive(Default)]
pub struct GatewayRequest {
    uri: Uri,
    pub(crate) version: Version,
    host: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
    referer: Option<HeaderValue>,
    user: OnceLock<String>,
    pub(crate) instance: Mutex<Option<Arc<dyn Display + Send + Sync>>>,
    pub(crate) route: OnceLock<Arc<dyn ConfiguredRoute>>,
    error_pages: OnceLock<Arc<dyn ErrorPages>>,
    cookies: OnceLock<Vec<HeaderValue>>,
    is_for_absent_service: AtomicBool,
}

impl GatewayRequest {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        let headers = request.headers();
        Self {
            uri: request.uri().clone(),
            version: request.version(),
            host: headers.get(header::HOST).cloned(),
            user_agent: headers.get(header::USER_AGENT).cloned(),
            referer: headers.get(header::REFERER).cloned(),
            ..Self::default()
        }
    }

    /// Records the subject of the verified token.
    pub fn set_user(&self, user: &str) {
        self.user.get_or_init(|| user.to_owned());
    }

    /// Records the URL of the instance that has answered.
    pub fn set_instance(&self, url: Arc<dyn Display + Send + Sync>) {
        *self.instance.lock() = Some(url);
    }

    /// The URL of the last instance that has answered.
    pub fn instance(&self) -> Option<String> {
        self.instance.lock().as_ref().map(ToString::to_string)
    }

    /// Records the configured route.
    pub fn set_route(&self, route: Arc<dyn ConfiguredRoute>) {
        self.route.get_or_init(|| route);
    }

    /// Whether the request has a configured route that serves all paths below some prefix.
    pub fn has_catch_all_route(&self) -> bool {
        self.route.get().is_some_and(|route| route.is_catch_all())
    }

    /// Records the pages for errors.
    pub fn set_error_pages(&self, pages: Arc<dyn ErrorPages>) {
        self.error_pages.get_or_init(|| pages);
    }

    /// Records the values of `Set-Cookie` that the client must get with any response.
    pub fn set_cookies(&self, cookies: Vec<HeaderValue>) {
        self.cookies.get_or_init(|| cookies);
    }

    /// Adds the recorded cookies, and the changes of the route.
    pub(crate) fn finish(&self, response: &mut Response) {
        if let Some(cookies) = self.cookies.get() {
            // The upstream's cookies come last, so that they win, as in a logout.
            let headers = response.headers_mut();
            let own = Vec::from_iter(headers.get_all(header::SET_COOKIE).iter().cloned());
            headers.remove(header::SET_COOKIE);
            for cookie in cookies.iter().cloned().chain(own) {
                headers.append(header::SET_COOKIE, cookie);
            }
        }
        if let Some(route) = self.route.get() {
            route.finish(response.status(), response.headers_mut());
        }
    }

    /// Replaces the JSON of an error with its page. The errors of upstreams stay as they are.
    pub(crate) fn show_error_page(&self, response: &mut Response) {
        if let Some(pages) = self.error_pages.get()
            && response.extensions().get::<OwnError>().is_some()
            && let Some(page) = pages.page(response.status())
        {
            let headers = response.headers_mut();
            headers.remove(header::CONTENT_LENGTH);
            headers.remove(header::CONTENT_ENCODING);
            headers.insert(
                header::CONTENT_TYPE,
                HeaderValue::from_static("text/html; charset=utf-8"),
            );
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
            *response.body_mut() = page.into();
        }
    }

    /// Records that the gateway has never seen an instance of the called service. Returns whether that
    /// service is built in. Its failure then counts in no objective, because the team may not use the
    /// service at all. A service that has run and is lost has an alert of its own.
    pub fn excuse_absent_service(&self) -> bool {
        let is_built_in = self.route.get().is_none();
        self.is_for_absent_service.store(is_built_in, Relaxed);
        is_built_in
    }

    pub(crate) fn is_excused(&self) -> bool {
        self.is_for_absent_service.load(Relaxed) && self.instance.lock().is_none()
    }

    pub(crate) fn host(&self) -> Option<Cow<'_, str>> {
        match self.uri.authority() {
            // A user name and a password can precede the host.
            Some(authority) => authority.as_str().rsplit('@').next().map(Cow::from),
            None => self.host.as_ref().map(text),
        }
    }

    /// The path with its query, without secrets.
    pub(crate) fn target(&self) -> Cow<'_, str> {
        let target = self.uri.path_and_query();
        without_secrets(target.map_or("", |target| target.as_str()))
    }

    /// The path, without secrets.
    pub(crate) fn path(&self) -> Cow<'_, str> {
        without_secrets(self.uri.path())
    }

    pub(crate) fn user(&self) -> Option<&str> {
        self.user.get().map(String::as_str)
    }

    pub(crate) fn user_agent(&self) -> Option<Cow<'_, str>> {
        self.user_agent.as_ref().map(text)
    }

    pub(crate) fn referer(&self) -> Option<Cow<'_, str>> {
        Some(without_secrets(self.referer.as_ref()?.to_str().ok()?))
    }
}

fn text(value: &HeaderValue) -> Cow<'_, str> {
    String::from_utf8_lossy(value.as_bytes())
}

impl fmt::Debug for GatewayRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GatewayRequest")
            .field(&self.target())
            .finish()
    }
}
