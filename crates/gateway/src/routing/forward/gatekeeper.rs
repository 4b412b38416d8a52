//! [`Gatekeeper`]: asks the service in `auth-request` whether a request may pass.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    extract::Request,
    response::Response,
};
use catena_app::{Identity, ResponseDeadline};
use catena_middleware::{
    Error, Reason, Result, client_address::TrustedProxy, context::STALE, observe::Peer,
    path::authority, protocol::Protocol, reasons, serve::OverTls,
};
use http::{Extensions, HeaderName, HeaderValue, StatusCode, header};
use tokio::time::{Instant, timeout_at};

use super::{UpstreamClient, headers};
use crate::{
    policies::RATE_LIMITED,
    routing::settings::{AuthRequest, Forwarding, HeaderChanges},
};

static AUTH_REQUEST_FAILED: Reason = Reason::new(
    503,
    "AUTH_REQUEST_FAILED",
    "鉴权服务不可用",
    "the service that checks requests has failed",
);

const TIMEOUT: Duration = Duration::from_secs(10);

/// An answer up to this size is read, so that its connection can be used again.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The headers of a refusal that the client gets.
const RELAYED: [HeaderName; 5] = [
    header::CACHE_CONTROL,
    header::RETRY_AFTER,
    header::LOCATION,
    header::SET_COOKIE,
    header::WWW_AUTHENTICATE,
];

/// What a request that may pass takes from the answer.
pub(super) struct Pass {
    pub(super) for_upstream: HeaderChanges<HeaderValue>,
    /// For the client, whose session the service may have renewed.
    pub(super) cookies: Vec<HeaderValue>,
}

#[derive(Clone)]
pub(super) struct Gatekeeper {
    pub(super) settings: AuthRequest,
    pub(super) client: Arc<UpstreamClient>,
}

impl Gatekeeper {
    /// Breaks with the refusal for the client.
    pub(super) async fn ask(
        &self,
        mut question: Request,
        protocol: Protocol,
    ) -> Result<ControlFlow<Response, Pass>> {
        let failure = || Error::of(&AUTH_REQUEST_FAILED);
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
        let _unused = timeout_at(deadline, to_bytes(body, BODY_BYTES_MAX)).await;

        // With a `fallback` in `upstreams`, a failed call returns an earlier answer.
        if answer.headers.contains_key(STALE) {
            return Err(failure().with_source("only a cached answer is available"));
        }

        let mut refusal = match answer.status {
            status if status.is_success() => {
                return Ok(ControlFlow::Continue(Pass {
                    for_upstream: HeaderChanges::copying(&self.settings.headers, &answer.headers),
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

        for (name, value) in answer
            .headers
            .iter()
            .filter(|(name, _)| RELAYED.contains(name))
        {
            refusal.headers_mut().append(name, value.clone());
        }
        Ok(ControlFlow::Break(refusal))
    }

    /// A `GET` with the headers of a request, except those about its body and its conditions.
    pub(super) fn question(&self, request: &Request) -> Result<Request> {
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

        // Services for nginx read `x-original-…`, and those for Traefik and Caddy `x-forwarded-…`.
        let target = request
            .uri()
            .path_and_query()
            .map_or("/", |target| target.as_str());
        // The host is the one that has chosen the route, whatever a proxy reports.
        let host = authority(request);
        for (name, text) in [
            ("x-original-method", request.method().as_str()),
            ("x-forwarded-method", request.method().as_str()),
            ("x-original-uri", target),
            ("x-forwarded-uri", target),
            (
                "x-forwarded-host",
                host.as_ref().map_or("", |host| host.as_str()),
            ),
        ] {
            let value = HeaderValue::from_bytes(text.as_bytes()).map_err(Error::internal)?;
            question.headers_mut().insert(name, value);
        }
        Ok(question)
    }
}

fn copy<T: Clone + Send + Sync + 'static>(from: &Extensions, to: &mut Extensions) {
    if let Some(value) = from.get::<T>() {
        to.insert(value.clone());
    }
}
