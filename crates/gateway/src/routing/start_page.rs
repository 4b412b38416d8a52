//! [`StartPage`]: leads a browser from `/` to the console and the API.

use axum::{body::Body, response::Response};
use catena_app::module::Values;
use http::{HeaderValue, Method, Request, Uri, header, uri::Authority};

use super::files::accepts_html;
use catena_app::module::rest::page;

/// The page of `--gateway-start-page`.
pub(crate) struct StartPage {
    /// The URL of the console, if this process runs one.
    console: Option<Uri>,
}

impl StartPage {
    pub(crate) fn new(values: &Values) -> Self {
        let has_console = catena_text::list(values.text("services")).any(|name| name == "console");
        let has_tls = !values.text("tls-cert").is_empty();
        let scheme = if has_tls { "https" } else { "http" };
        let console = format!("{scheme}://{}/console/", values.text("console.listen"));
        Self {
            console: console.parse().ok().filter(|_| has_console),
        }
    }

    /// The text of the page, if the request asks for it.
    pub(super) fn text_for(&self, request: &Request<Body>) -> Option<String> {
        if request.uri().path() != "/"
            || request.method() != Method::GET
            || !accepts_html(request.headers())
        {
            return None;
        }

        let link = self.console_url(request).map(|url| {
            format!(
                "<li><a href=\"{url}\">The console</a> shows services, keys, traces and alerts."
            )
        });
        Some(include_str!("start_page.html").replace("<!-- console -->", &link.unwrap_or_default()))
    }

    /// A console that listens on all addresses is at the host that the browser has used.
    fn console_url(&self, request: &Request<Body>) -> Option<String> {
        let url = self.console.as_ref()?;
        let host = url.host()?;
        if !["0.0.0.0", "[::]"].contains(&host) {
            return Some(url.to_string());
        }

        // An authority cannot have quotes or angle brackets.
        let used = match request.uri().authority() {
            Some(authority) => authority.clone(),
            None => Authority::try_from(request.headers().get(header::HOST)?.as_bytes()).ok()?,
        };
        Some(url.to_string().replacen(host, used.host(), 1))
    }
}

/// No cache may keep the page: other clients get 404, and a route can take the path.
pub(super) fn response(text: String) -> Response {
    let mut response = page::html(text);
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
