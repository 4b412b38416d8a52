//! [`Dispatcher`]: authentication, compression, and the choice of the router.

use std::{convert::Infallible, sync::Arc};

use axum::{
    Router,
    extract::Request,
    response::{IntoResponse, Response},
};
use catena_auth::AuthMiddleware;
use catena_middleware::{
    chain::RequestHandler,
    compression::{Compression, accepts_gzip},
};
use http::Method;
use tower::{ServiceExt, service_fn};

use crate::{gate::Gate, plain_errors::into_envelope, routes::Routers};

/// Handles all requests to a service, between the [`Chain`](catena_middleware::Chain) and the
/// routers.
///
/// It is one function instead of several layers of axum, because each layer clones all layers below
/// it for every request.
pub(crate) struct Dispatcher {
    pub(crate) authentication: Option<AuthMiddleware>,
    pub(crate) compression: Option<Compression>,
    pub(crate) gate: Option<Gate>,
    pub(crate) routers: Routers,
}

impl Dispatcher {
    pub(crate) fn into_handler(self) -> RequestHandler {
        let dispatcher = Arc::new(self);
        Arc::new(move |request| Box::pin(dispatcher.clone().respond(request)))
    }

    async fn respond(self: Arc<Self>, request: Request) -> Response {
        let Some(compression) = &self.compression else {
            return self.respond_uncompressed(request).await;
        };
        let accepts_gzip = accepts_gzip(request.headers());
        let response = self.respond_uncompressed(request).await;
        compression.apply(accepts_gzip, response).await
    }

    async fn respond_uncompressed(&self, mut request: Request) -> Response {
        if let Some(refusal) = self
            .gate
            .as_ref()
            .and_then(|gate| gate.refusal(request.uri().path()))
        {
            return refusal.into_response();
        }
        let identity = match &self.authentication {
            Some(authentication) => match authentication.authenticate(&mut request).await {
                Ok(identity) => identity,
                Err(refusal) => return *refusal,
            },
            None => None,
        };
        let response = self.dispatch(request).await;
        match (&self.authentication, identity) {
            (Some(authentication), Some(identity)) => {
                authentication.end_when_revoked(response, identity)
            }
            _ => response,
        }
    }

    /// Passes a request on to the router or function that has its route.
    async fn dispatch(&self, request: Request) -> Response {
        // In a response to `HEAD`, axum replaces the body by its length in the headers. Errors must
        // be converted before that, which only a layer of a router can do. The fallback of `common`
        // has this layer.
        let is_head = *request.method() == Method::HEAD;
        if is_head || self.routers.may_be_common(request.uri().path()) {
            let Ok(response) = self.routers.common.clone().oneshot(request).await;
            return response;
        }
        let response = match &self.routers.handler {
            Some(handler) => handler(request).await,
            None => {
                let Ok(response) = self.routers.program.clone().oneshot(request).await;
                response
            }
        };
        into_envelope(response).await
    }
}

/// A router without routes that passes all requests on to a handler.
pub(crate) fn router_for(handler: RequestHandler) -> Router {
    // With `fallback`, axum would add `Content-Length: 0` to forwarded responses to `HEAD`.
    Router::new().fallback_service(service_fn(move |request: Request| {
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    }))
}
