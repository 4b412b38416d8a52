//! Takes the place of the xDS server in a program without the feature `xds`.

use axum::{Router, routing::post};
use catena_app::{Service, module::Context};

use super::status::Status;

const NOT_INCLUDED: &str = "this control plane was built without xDS, which Envoy and gRPC need; build it with `--features xds`";

const PATH: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";

#[derive(Clone)]
pub(super) struct Server;

impl Server {
    pub(super) fn start(_context: &Context<'_>) -> Self {
        Self
    }

    pub(super) fn add_to(&self, service: Service) -> Service {
        let refuse = post(async || {
            tonic::Status::unimplemented(NOT_INCLUDED).into_http::<axum::body::Body>()
        });
        service.http(Router::new().route(PATH, refuse))
    }

    pub(super) fn status(&self) -> Status {
        Status {
            proxies: Vec::new(),
            problems: vec![NOT_INCLUDED.to_owned()],
        }
    }
}
