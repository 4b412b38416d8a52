//! [`FoundRoute`]: what serves a request that the gateway's own router does not get.

use std::{mem, sync::Arc};

use axum::{
    extract::Request,
    response::{IntoResponse, Response},
};
use catena_middleware::{Error, Result, future::boxed, protocol::Protocol, reasons};
use catena_transcode::{AnnotatedMatch, Transcoder};
use http::{HeaderMap, Method};

use super::{
    SingleWriter,
    forward::Route,
    identity::{Gatekeeper, VerifiedHeaders},
    reply, start_page,
};
use crate::acme_challenge::Challenge;

/// An extension of the request, from the choice of the route until the request is served.
#[derive(Clone)]
pub(crate) struct FoundRoute(pub(super) Found);

#[derive(Clone)]
pub(super) enum Found {
    Configured(Arc<Route>),
    SingleWriter(Arc<Route>, SingleWriter),
    Annotated(AnnotatedMatch, Transcoder),
    /// Configured routes have the path, but only for these methods.
    OtherMethods(Vec<Method>),
    Challenge(Box<Challenge>),
    StartPage(String),
}

impl FoundRoute {
    fn configured(&self) -> Option<&Route> {
        match &self.0 {
            Found::Configured(route) | Found::SingleWriter(route, _) => Some(route),
            Found::Annotated(..)
            | Found::OtherMethods(_)
            | Found::Challenge(_)
            | Found::StartPage(_) => None,
        }
    }

    /// The client of the route's `auth-request`.
    pub(crate) fn gatekeeper(&self) -> Option<&Gatekeeper> {
        self.configured()?.gatekeeper.as_ref()
    }

    /// Removes the headers that only `auth-request` may set from a client's request.
    pub(crate) fn remove_verified_headers(&self, headers: &mut HeaderMap) {
        if let Some(route) = self.configured() {
            route.remove_verified_headers(headers);
        }
    }

    /// Responds to a request, which it takes out of the reference.
    pub(crate) async fn serve(
        &self,
        request: &mut Request,
        protocol: Protocol,
        verified: Option<&VerifiedHeaders>,
    ) -> Result<Response> {
        match &self.0 {
            Found::Configured(route) => route.serve(request, protocol, verified).await,
            Found::SingleWriter(route, writer) => {
                boxed(|| writer.serve(route, request, protocol, verified)).await
            }
            Found::Annotated(found, transcoder) => {
                boxed(|| transcoder.call_built_in(found.clone(), mem::take(request))).await
            }
            Found::OtherMethods(allowed) => Ok(reply::other_methods(request.method(), allowed)),
            Found::Challenge(challenge) => {
                let answer = boxed(|| challenge.answer()).await;
                let answer = answer.ok_or_else(|| Error::of(&reasons::NOT_FOUND))?;
                Ok(answer.into_response())
            }
            Found::StartPage(text) => Ok(start_page::response(text.clone())),
        }
    }
}
