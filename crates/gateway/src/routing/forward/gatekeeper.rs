//! [`Gatekeeper`]: asks the service in `auth-request` whether a request may pass.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    extract::Request,
    response::Response,
};
use catena_app::{ForwardedResponse, Identity, ResponseDeadline};
use catena_middleware::{
    Error, Reason, Result,
    client_address::{TrustedProxy, known_client},
    context::STALE,
    headers::address_value,
    observe::Peer,
    path::authority,
    protocol::Protocol,
    reasons,
    serve::OverTls,
};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use tokio::time::{Instant, timeout_at};

use super::{UpstreamClient, headers};
use crate::{
    policies::RATE_LIMITED,
    routing::{
        files::accepts_html,
        settings::{AuthRequest, Forwarding, HeaderChanges},
    },
};

static AUTH_REQUEST_FAILED: Reason = Reason::new(
    503,
    "AUTH_REQUEST_FAILED",
    "鉴权服务不可用",
    "the service that checks requests has failed",
);

const TIMEOUT: Duration = Duration::from_secs(10);

/// An answer up to this size is read, so that a client can get it, and its connection can be used again.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The headers of a refusal that the client gets.
const RELAYED: [HeaderName; 5] = [
    header::CACHE_CONTROL,
    header::RETRY_AFTER,
    header::LOCATION,
    header::SET_COOKIE,
    header::WWW_AUTHENTICATE,
];

/// The headers that a client gets with the body of a refusal.
const OF_BODY: [HeaderName; 4] = [
    header::CONTENT_TYPE,
    header::CONTENT_ENCODING,
    header::CONTENT_SECURITY_POLICY,
    header::X_FRAME_OPTIONS,
];

const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Replaces the client's values of the headers that `auth-request` sets.
pub(crate) struct VerifiedHeaders(pub(super) HeaderChanges<HeaderValue>);

/// What a request that may pass takes from the answer.
pub(crate) struct Pass {
    pub(crate) for_upstream: VerifiedHeaders,
    /// For the client, whose session the service may have renewed.
    pub(crate) cookies: Vec<HeaderValue>,
}

impl Pass {
    /// Changes the headers of the response for the client.
    pub(crate) fn finish(self, headers: &mut HeaderMap) {
        // The upstream has the last word, as in a logout.
        let own = Vec::from_iter(headers.get_all(header::SET_COOKIE).iter().cloned());
        headers.remove(header::SET_COOKIE);
        for cookie in self.cookies.into_iter().chain(own) {
            headers.append(header::SET_COOKIE, cookie);
        }
        forbid_shared_caches(headers);
    }
}

/// The upstream does not know that its response is protected, and may call it public.
fn forbid_shared_caches(headers: &mut HeaderMap) {
    let written = headers
        .get_all(header::CACHE_CONTROL)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let written = Vec::from_iter(written).join(",").to_ascii_lowercase();
    let mut directives = Vec::from_iter(catena_text::list(&written));
    if directives.contains(&"private") || directives.contains(&"no-store") {
        return;
    }

    directives.retain(|directive| *directive != "public" && !directive.starts_with("s-maxage"));
    directives.insert(0, "private");
    let value = directives
        .join(", ")
        .parse()
        .unwrap_or(HeaderValue::from_static("private"));
    headers.insert(header::CACHE_CONTROL, value);
}

pub(crate) struct Gatekeeper {
    pub(super) settings: AuthRequest,
    pub(super) client: Arc<UpstreamClient>,
}

impl Gatekeeper {
    /// Breaks with the refusal for the client.
    pub(crate) async fn ask(
        &self,
        mut question: Request,
        protocol: Protocol,
    ) -> Result<ControlFlow<Response, Pass>> {
        let failure = || Error::of(&AUTH_REQUEST_FAILED);
        let is_browser = accepts_html(question.headers());
        let deadline = Instant::now() + TIMEOUT;
        let answer = self.client.send(
            &mut question,
            Protocol::Http,
            Some(ResponseDeadline(deadline)),
        );
        let (answer, body) = answer
            .await
            .map_err(|error| failure().with_source(error))?
            .into_parts();
        let body = timeout_at(deadline, to_bytes(body, BODY_BYTES_MAX)).await;
        let body = body.ok().and_then(Result::ok).unwrap_or_default();

        // With a `fallback` in `upstreams`, a failed call returns an earlier answer.
        if answer.headers.contains_key(STALE) {
            return Err(failure().with_source("only a cached answer is available"));
        }

        let mut refusal = match answer.status {
            status if status.is_success() => {
                return Ok(ControlFlow::Continue(Pass {
                    for_upstream: VerifiedHeaders(HeaderChanges::copying(
                        &self.settings.headers,
                        &answer.headers,
                    )),
                    cookies: answer
                        .headers
                        .get_all(header::SET_COOKIE)
                        .iter()
                        .cloned()
                        .collect(),
                }));
            }
            StatusCode::TOO_MANY_REQUESTS => protocol.error_response(Error::of(&RATE_LIMITED)),
            StatusCode::UNAUTHORIZED => {
                protocol.error_response(Error::of(&reasons::UNAUTHENTICATED))
            }
            StatusCode::FORBIDDEN => {
                protocol.error_response(Error::of(&reasons::PERMISSION_DENIED))
            }
            status if status.is_redirection() && answer.headers.contains_key(header::LOCATION) => {
                let mut redirect = Response::default();
                *redirect.status_mut() = status;
                redirect
            }
            status => return Err(failure().with_source(format!("it has answered with {status}"))),
        };

        let content_type = answer.headers.get(header::CONTENT_TYPE);
        let is_page = content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        let wants_body = self.settings.passes_body || (is_browser && is_page);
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
        Ok(ControlFlow::Break(refusal))
    }

    /// A `GET` with the headers of a request, except those about its body and its conditions.
    pub(crate) fn question(&self, request: &Request) -> Result<Request> {
        let mut question = Request::new(Body::empty());
        *question.uri_mut() = self.settings.target.clone();
        for (name, value) in request.headers() {
            let starts = [
                "content-",
                "if-",
                "range",
                "sec-websocket-",
                "x-original-",
                "x_original_",
            ];
            if !starts.iter().any(|start| name.as_str().starts_with(start)) {
                question.headers_mut().append(name, value.clone());
            }
        }

        let (from, to) = (request.extensions(), question.extensions_mut());
        copy::<Peer>(from, to);
        copy::<TrustedProxy>(from, to);
        copy::<OverTls>(from, to);
        copy::<Identity>(from, to);
        headers::for_service(&mut question, Protocol::Http, Forwarding::default(), None);
        name_client(request.extensions(), question.headers_mut());
        if let Some(credentials) = request.headers().get(header::PROXY_AUTHORIZATION) {
            question
                .headers_mut()
                .insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }

        // Services for nginx read `x-original-…`, and those for Traefik and Caddy `x-forwarded-…`.
        let target = request
            .uri()
            .path_and_query()
            .map_or("/", |target| target.as_str());
        // The host is the one that has chosen the route, whatever a proxy reports.
        let host = authority(request);
        let host = host.as_ref().map_or("", |host| host.as_str());
        let scheme = question.headers().get(headers::FORWARDED_PROTO);
        let is_secure = scheme.is_some_and(|scheme| scheme.as_bytes().starts_with(b"https"));
        let scheme = if is_secure { "https" } else { "http" };
        let url = format!("{scheme}://{host}{target}");

        for (name, text) in [
            ("x-original-method", request.method().as_str()),
            ("x-forwarded-method", request.method().as_str()),
            ("x-original-uri", target),
            ("x-forwarded-uri", target),
            ("x-forwarded-host", host),
            ("x-original-url", url.as_str()),
        ] {
            let value = HeaderValue::from_bytes(text.as_bytes()).map_err(Error::internal)?;
            question.headers_mut().insert(name, value);
        }
        Ok(question)
    }
}

/// Leaves only the address that the gateway has verified. Services let networks in by these headers, and
/// a load balancer passes on what a client has written into them.
fn name_client(request: &Extensions, question: &mut HeaderMap) {
    // The reports of a proxy that is not listed cannot be checked. Its own address would be a worse guess.
    let hops = question.get(headers::FORWARDED_FOR);
    let has_report =
        question.contains_key(REAL_IP) || hops.is_some_and(|hops| hops.as_bytes().contains(&b','));
    if has_report && request.get::<TrustedProxy>().is_none() {
        return;
    }

    let mut verified = HeaderMap::new();
    if let Some(client) =
        known_client(request).and_then(|client| address_value(client.to_canonical()))
    {
        verified.insert(REAL_IP, client.clone());
        verified.insert(headers::FORWARDED_FOR, client);
    }
    let names = [REAL_IP, headers::FORWARDED_FOR, header::FORWARDED];
    HeaderChanges::copying(&names, &verified).apply_to_request(question);
}

fn copy<T: Clone + Send + Sync + 'static>(from: &Extensions, to: &mut Extensions) {
    if let Some(value) = from.get::<T>() {
        to.insert(value.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_behind_a_listed_proxy_cannot_choose_its_address() {
        let mut request = Extensions::new();
        request.insert(TrustedProxy("10.0.0.1:1".parse().unwrap()));
        request.insert(Peer("203.0.113.5:0".parse().unwrap()));

        for name in ["x-real-ip", "x_real_ip", "x-forwarded-for", "forwarded"] {
            let mut question = HeaderMap::new();
            question.insert(name, HeaderValue::from_static("10.9.0.1"));
            name_client(&request, &mut question);
            assert_eq!(
                Vec::from_iter(question.values()),
                ["203.0.113.5"; 2],
                "{name}"
            );
        }
    }
}
