//! The port for plain HTTP. It redirects to HTTPS, and answers the challenges of ACME and health checks.

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    response::{IntoResponse, Response},
};
use catena_acme::Acme;
use catena_app::{App, module::Values};
use catena_middleware::{
    Chain, Error, RequestContext, Result,
    admit::host::Hosts,
    chain::{ChainService, RouteRules},
    path::{authority, host},
    reasons,
};
use http::StatusCode;
use tower::Layer;

use crate::{acme_challenge::Challenge, routing::permanent_redirect};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// The address of the port for plain HTTP, if there is one.
pub fn redirect_address(values: &Values) -> Option<String> {
    match values.text("gateway.redirect-listen") {
        "" if values.text("gateway.acme").is_empty() => None,
        "" => {
            let (host, _port) = values.text("gateway.listen").rsplit_once(':')?;
            Some(format!("{host}:{HTTP_PORT}"))
        }
        address => Some(address.to_owned()),
    }
}

/// The service for the port at `address`.
pub(crate) fn redirect_service(
    app: &App,
    address: &str,
    https_port: u16,
    acme: Option<Arc<Acme>>,
) -> ChainService<Router> {
    let port = Arc::new(PlainPort {
        app: app.clone(),
        is_standard: address.ends_with(&format!(":{HTTP_PORT}")),
        https_port,
        acme,
    });

    // Requests of any kind are redirected.
    let rules = RouteRules {
        timeout: None,
        body_bytes_max: Some(u64::MAX),
        is_for_host: true,
        is_forwarded: true,
    };

    let chain = Chain {
        hosts: Hosts::Any,
        find_rules: Some(Arc::new(move |_| Ok(Some(rules)))),
        ..Chain::new(app.request_metrics())
    };
    chain
        .layer(Router::new())
        .with_handler(Arc::new(move |request| {
            let (port, request) = (port.clone(), request.map(drop));
            Box::pin(async move { port.respond(&request).await.into_response() })
        }))
}

struct PlainPort {
    app: App,
    /// Whether it is port 80.
    is_standard: bool,
    https_port: u16,
    acme: Option<Arc<Acme>>,
}

impl PlainPort {
    async fn respond(&self, request: &Request<()>) -> Result<Response> {
        if let Some(context) = RequestContext::current() {
            context.set_route("plain HTTP");
        }

        let path = request.uri().path();
        match path {
            "/readyz" if !self.app.health().is_ready() => {
                return Err(Error::of(&reasons::UNAVAILABLE));
            }
            "/readyz" | "/healthz" => return Ok(StatusCode::OK.into_response()),
            _ => {}
        }

        let host = host(request).ok_or_else(|| Error::of(&reasons::HOST_REQUIRED))?;
        if let Some(challenge) = Challenge::of(self.acme.as_ref(), request)
            && let Some(answer) = challenge.answer().await
        {
            return Ok(answer.into_response());
        }

        // If the client names port 80 and arrives at another, the ports are mapped, as in a container.
        let named = authority(request).and_then(|authority| authority.port_u16());
        let is_mapped = named.unwrap_or(HTTP_PORT) == HTTP_PORT && !self.is_standard;
        let port = match is_mapped || self.https_port == HTTPS_PORT {
            true => String::new(),
            false => format!(":{}", self.https_port),
        };

        let target = request.uri().path_and_query().map(|target| target.as_str());
        let target = target
            .filter(|target| target.starts_with('/'))
            .unwrap_or("/");
        permanent_redirect(request.method(), format!("https://{host}{port}{target}"))
    }
}
