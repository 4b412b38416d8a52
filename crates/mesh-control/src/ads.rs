//! [`Ads`]: the gRPC service of xDS.
//!
//! It is not the generated server, which keeps a buffer of the size of its largest response for each
//! stream. It also exists without the feature `xds`, to say that the feature is missing.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    task::{Context, Poll},
};

use axum::{
    body::{Body, Bytes},
    http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE},
};
use catena_mesh::service_of;
use catena_middleware::serve::PeerUri;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use http_body::Frame;
use http_body_util::StreamBody;
use tonic::{Status, server::NamedService};

use crate::xds;

/// Messages with the framing of gRPC. The stream ends at its first error.
pub(crate) type Messages = BoxStream<'static, Result<Bytes, Status>>;

#[derive(Clone)]
pub(crate) struct Ads(pub(crate) xds::Server);

impl NamedService for Ads {
    const NAME: &str = "envoy.service.discovery.v3.AggregatedDiscoveryService";
}

impl tower::Service<Request<tonic::body::Body>> for Ads {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        ready(Ok(self
            .open(request)
            .map_or_else(Status::into_http, response)))
    }
}

impl Ads {
    fn open(&self, request: Request<tonic::body::Body>) -> Result<Messages, Status> {
        if !request.uri().path().ends_with("/StreamAggregatedResources") {
            return Err(Status::unimplemented(
                "only StreamAggregatedResources is served",
            ));
        }
        let identity = request.extensions().get::<PeerUri>();
        let service = identity.and_then(|it| service_of(&it.0)).map(str::to_owned);
        let missing = || Status::unauthenticated("xDS needs a certificate of the mesh");
        Ok(self
            .0
            .open(service.ok_or_else(missing)?, request.into_body()))
    }
}

fn response(messages: Messages) -> Response<Body> {
    let frames = stream::unfold(Some(messages), async |messages| {
        let mut messages = messages?;
        let status = match messages.next().await {
            Some(Ok(message)) => return Some((Ok(Frame::data(message)), Some(messages))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        let mut trailers = HeaderMap::new();
        let added = status.add_header(&mut trailers);
        Some((added.map(|()| Frame::trailers(trailers)), None))
    });

    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(CONTENT_TYPE, grpc);
    response
}
