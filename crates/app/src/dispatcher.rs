//! [`Dispatcher`]: authentication, compression, and the choice of the router.

use std::{convert::Infallible, mem, sync::Arc};

use axum::{Router, extract::Request, response::Response};
use catena_auth::AuthMiddleware;
use catena_middleware::{
    chain::RequestHandler,
    compression::{Compression, accepts_gzip},
    future::boxed,
    protocol::Protocol,
};
use futures_util::{FutureExt, future::BoxFuture};
use http::Method;
use tower::{ServiceExt, service_fn};

use crate::{
    audit::Reporter,
    gate::Gate,
    mesh::Guard,
    module::Visitors,
    plain_errors::{into_envelope, is_plain_error},
    routes::Routers,
};

/// Handles all requests to a service, between the [`Chain`](catena_middleware::Chain) and the
/// routers.
///
/// It is one function instead of several layers of axum, because each layer clones all layers below
/// it for every request.
pub(crate) struct Dispatcher {
    pub(crate) authentication: Option<AuthMiddleware>,
    pub(crate) compression: Option<Compression>,
    pub(crate) gate: Option<Gate>,
    pub(crate) guard: Option<Arc<Guard>>,
    pub(crate) reporter: Option<Reporter>,
    pub(crate) routers: Routers,
    pub(crate) visitors: Option<Visitors>,
}

impl Dispatcher {
    pub(crate) fn into_handler(self) -> RequestHandler {
        let dispatcher = Arc::new(self);
        Arc::new(move |mut request| {
            let dispatcher = dispatcher.clone();
            let reporter = dispatcher.reporter.as_ref();
            let audited = reporter.and_then(|reporter| reporter.begin(&request));
            let response = boxed(|| async move { dispatcher.respond(&mut request).await });
            match audited {
                Some(audited) => audited.scope(response).boxed(),
                None => response,
            }
        })
    }

    /// The steps are one function, because each nested future would copy the request and the response.
    async fn respond(&self, request: &mut Request) -> Response {
        if let Some(guard) = &self.guard
            && let Err(refusal) = guard.admit(request)
        {
            return Protocol::of(request).error_response(refusal);
        }

        let gate = self.gate.as_ref();
        if let Some(refusal) = gate.and_then(|gate| gate.refusal(request.uri().path())) {
            return Protocol::of(request).error_response(refusal);
        }

        let identity = match &self.authentication {
            Some(authentication) => match authentication.authenticate(request).await {
                Ok(None) => {
                    if let Some(visitors) = &self.visitors
                        && visitors.is_for_public_route(authentication, request)
                    {
                        Box::pin(visitors.vouch_for(authentication, request)).await;
                    }
                    None
                }
                Ok(identity) => identity,
                Err(refusal) => {
                    let Some(visitors) = &self.visitors else {
                        return *refusal;
                    };
                    match Box::pin(visitors.admit(authentication, request)).await {
                        Ok(true) => None,
                        Ok(false) => return *refusal,
                        Err(error) => return Protocol::of(request).error_response(error),
                    }
                }
            },
            None => None,
        };
        let accepts_gzip = self.compression.is_some() && accepts_gzip(request.headers());

        // In a response to `HEAD`, axum replaces the body by its length in the headers. Errors must
        // be converted before that, which only a layer of a router can do. The fallback of `common`
        // has this layer.
        let is_common =
            *request.method() == Method::HEAD || self.routers.may_be_common(request.uri().path());
        let response = match &self.routers.handler {
            _ if is_common => call(&self.routers.common, mem::take(request)),
            Some(handler) => handler(mem::take(request)),
            None => call(&self.routers.program, mem::take(request)),
        };

        let mut response = response.await;
        if !is_common && is_plain_error(&response) {
            response = Box::pin(into_envelope(response)).await;
        }
        if let (Some(authentication), Some(identity)) = (&self.authentication, identity) {
            response = authentication.end_when_revoked(response, identity);
        }

        match &self.compression {
            Some(compression) => compression.apply(accepts_gzip, response).await,
            None => response,
        }
    }
}

fn call(router: &Router, request: Request) -> BoxFuture<'static, Response> {
    Box::pin(router.clone().oneshot(request).map(|Ok(response)| response))
}

/// A router without routes that passes all requests on to a handler.
pub(crate) fn router_for(handler: RequestHandler) -> Router {
    // With `fallback`, axum would add `Content-Length: 0` to forwarded responses to `HEAD`.
    Router::new().fallback_service(service_fn(move |request: Request| {
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    }))
}
