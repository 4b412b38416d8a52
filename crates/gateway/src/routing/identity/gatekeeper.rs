//! [`Gatekeeper`]: asks the service in `auth-request` whether a request may pass.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use axum::{
    body::to_bytes,
    extract::Request,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use catena_app::{ForwardedResponse, ResponseDeadline};
use catena_middleware::{
    Error, Reason, RequestContext, Result, context::STALE, protocol::Protocol, reasons,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header, response::Parts};
use tokio::time::{Instant, timeout_at};

use super::question::{self, Original};
use crate::{
    policies::RATE_LIMITED,
    routing::{
        files::accepts_html,
        forward::UpstreamClient,
        settings::{AuthRequest, HeaderChanges},
    },
};

static AUTH_REQUEST_FAILED: Reason = Reason::new(
    503,
    "AUTH_REQUEST_FAILED",
    "鉴权服务不可用",
    "the service that checks requests has failed",
);

const TIMEOUT: Duration = Duration::from_secs(10);

/// How long the gateway waits for a body that no client gets, only to use its connection again.
const UNUSED_BODY_TIMEOUT: Duration = Duration::from_millis(100);

/// An answer up to this size is read, so that a client can get it, and its connection can be used again.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The headers of a refusal that the client gets, besides the cookies.
const RELAYED: [HeaderName; 5] = [
    header::CACHE_CONTROL,
    header::RETRY_AFTER,
    header::LOCATION,
    header::PROXY_AUTHENTICATE,
    header::WWW_AUTHENTICATE,
];

/// The headers that a client gets with the body of a refusal.
const OF_BODY: [HeaderName; 4] = [
    header::CONTENT_TYPE,
    header::CONTENT_ENCODING,
    header::CONTENT_SECURITY_POLICY,
    header::X_FRAME_OPTIONS,
];

/// The headers of the answer that the upstream gets.
pub(crate) struct VerifiedHeaders(HeaderChanges<HeaderValue>);

impl VerifiedHeaders {
    pub(in crate::routing) fn add_to(&self, headers: &mut HeaderMap) {
        self.0.apply_to_request(headers);
    }
}

pub(crate) struct Gatekeeper {
    settings: AuthRequest,
    client: Arc<UpstreamClient>,
}

impl Gatekeeper {
    pub(in crate::routing) fn new(settings: &AuthRequest, client: Arc<UpstreamClient>) -> Self {
        Self {
            settings: settings.clone(),
            client,
        }
    }

    /// Breaks with the refusal for the client.
    #[allow(
        clippy::needless_pass_by_ref_mut,
        reason = "a shared body would make the future not Send"
    )]
    pub(crate) async fn ask(
        &self,
        request: &mut Request,
        protocol: Protocol,
    ) -> Result<ControlFlow<Response, VerifiedHeaders>> {
        let (question, original) = question::about(request, &self.settings.target)?;
        let (answer, body) = self.send(question).await?;

        // The service may have renewed the session, and made the client's cookie invalid. So its cookies
        // go with whatever response follows, also with a timeout.
        let cookies = answer.headers.get_all(header::SET_COOKIE).iter().cloned();
        RequestContext::at_gateway(|request| request.set_cookies(cookies.collect()));

        if answer.status.is_success() {
            let verified = HeaderChanges::copying(&self.settings.headers, &answer.headers);
            return Ok(ControlFlow::Continue(VerifiedHeaders(verified)));
        }
        if let Some(redirect) = self.redirect_to_login(request, &answer, &original) {
            return Ok(ControlFlow::Break(redirect));
        }
        self.refusal(request, protocol, &answer, body)
            .map(ControlFlow::Break)
    }

    async fn send(&self, mut question: Request) -> Result<(Parts, Bytes)> {
        let deadline = Instant::now() + TIMEOUT;
        let sent = self.client.send(
            &mut question,
            Protocol::Http,
            Some(ResponseDeadline(deadline)),
        );
        let answer = sent.await.map_err(|error| failure().with_source(error))?;
        let (answer, body) = answer.into_parts();
        let may_be_relayed =
            !answer.status.is_success() && (self.settings.passes_body || is_page(&answer));
        let deadline = if may_be_relayed {
            deadline
        } else {
            Instant::now() + UNUSED_BODY_TIMEOUT
        };
        let body = timeout_at(deadline, to_bytes(body, BODY_BYTES_MAX)).await;

        // With a `fallback` in `upstreams`, a failed call returns an earlier answer.
        if answer.headers.contains_key(STALE) {
            return Err(failure().with_source("only a cached answer is available"));
        }
        Ok((answer, body.ok().and_then(Result::ok).unwrap_or_default()))
    }

    /// Sends a browser without a session to the `login` of the route. A script cannot follow it there.
    fn redirect_to_login(
        &self,
        request: &Request,
        answer: &Parts,
        original: &Original,
    ) -> Option<Response> {
        let login = self.settings.login.as_ref()?;
        if answer.status != StatusCode::UNAUTHORIZED || !accepts_html(request.headers()) {
            return None;
        }

        // After a form, the browser must load the login with `GET`.
        let status = match *request.method() {
            Method::GET | Method::HEAD => StatusCode::FOUND,
            _ => StatusCode::SEE_OTHER,
        };
        let location = login.location(&original.url, &original.uri);
        let headers = [
            (header::LOCATION, location.as_str()),
            (header::CACHE_CONTROL, "no-store"),
        ];
        Some((status, headers).into_response())
    }

    /// Fails if the answer is no refusal either.
    fn refusal(
        &self,
        request: &Request,
        protocol: Protocol,
        answer: &Parts,
        body: Bytes,
    ) -> Result<Response> {
        let own = |reason| protocol.error_response(Error::of(reason));
        let mut refusal = match answer.status {
            StatusCode::UNAUTHORIZED => own(&reasons::UNAUTHENTICATED),
            StatusCode::FORBIDDEN => own(&reasons::PERMISSION_DENIED),
            StatusCode::TOO_MANY_REQUESTS => own(&RATE_LIMITED),
            StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                let message = "the request needs valid credentials in Proxy-Authorization";
                protocol.error_response(Error::new(407, reasons::UNAUTHENTICATED.name, message))
            }
            status if status.is_redirection() && answer.headers.contains_key(header::LOCATION) => {
                status.into_response()
            }
            status => return Err(failure().with_source(format!("it has answered with {status}"))),
        };

        let wants_body =
            self.settings.passes_body || (is_page(answer) && accepts_html(request.headers()));
        let has_body = wants_body && protocol == Protocol::Http && !body.is_empty();
        if has_body {
            refusal = Response::new(body.into());
            *refusal.status_mut() = answer.status;
            refusal.extensions_mut().insert(ForwardedResponse);
        }

        for (name, value) in &answer.headers {
            if RELAYED.contains(name) || (has_body && OF_BODY.contains(name)) {
                refusal.headers_mut().append(name, value.clone());
            }
        }
        Ok(refusal)
    }
}

fn is_page(answer: &Parts) -> bool {
    let content_type = answer.headers.get(header::CONTENT_TYPE);
    content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"))
}

fn failure() -> Error {
    Error::of(&AUTH_REQUEST_FAILED)
}
