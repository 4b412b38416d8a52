//! Routes of HTTP and gRPC services on one port, with the routes that every service has.

use std::convert::Infallible;

use axum::{Router, middleware::map_response, response::IntoResponse};
use catena_api::etcd::health::health_server::HealthServer;
use catena_middleware::{chain::RequestHandler, grpc_health::HealthService, lifecycle};
use tonic::{server::NamedService, service::RoutesBuilder};
use tower::{Service, util::MapRequestLayer};

use crate::{ProcessState, StartError, dispatcher::router_for, plain_errors::into_envelope};

/// The gRPC services that a service with gRPC methods has in addition to its own. Reflection also
/// needs descriptors.
const COMMON_SERVICES: [&str; 3] = [
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
];

/// The paths of `lifecycle::operations`, without the slash. A path that is not listed here is not
/// served.
const OPERATIONS: [&str; 3] = ["healthz", "readyz", "metrics"];

/// Whether a path belongs to the probes, the metrics or the gRPC services that every service has.
pub(crate) fn is_operational(path: &str) -> bool {
    let path = path.trim_start_matches('/');
    let service = path.split('/').next().unwrap_or_default();
    OPERATIONS.contains(&path) || COMMON_SERVICES.contains(&service)
}

/// The routes of a service.
#[derive(Default)]
pub(crate) struct Routes {
    http: Router,
    /// Responds to HTTP requests instead of `http`.
    http_handler: Option<RequestHandler>,
    grpc: RoutesBuilder,
    /// The names of the gRPC services, for health checks.
    grpc_names: Vec<&'static str>,
    descriptors: Vec<&'static [u8]>,
    /// Whether `/metrics` is left to the routes of the program.
    pub(crate) omits_metrics: bool,
    /// The checks that count for `/readyz`, unless all do.
    pub(crate) checks: Option<std::sync::Arc<dyn lifecycle::CheckSelection>>,
}

impl Routes {
    pub(crate) fn add_http(&mut self, router: Router) {
        self.http = std::mem::take(&mut self.http).merge(router);
    }

    pub(crate) fn set_http_handler(&mut self, handler: RequestHandler) {
        self.http_handler = Some(handler);
    }

    pub(crate) fn add_grpc<S>(&mut self, service: S)
    where
        S: Service<http::Request<tonic::body::Body>, Error = Infallible>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.grpc.add_service(service);
        self.grpc_names.push(S::NAME);
    }

    pub(crate) fn add_descriptors(&mut self, encoded: &'static [u8]) {
        self.descriptors.push(encoded);
    }

    pub(crate) fn has_http(&self) -> bool {
        self.http.has_routes() || self.http_handler.is_some()
    }

    pub(crate) fn has_grpc(&self) -> bool {
        !self.grpc_names.is_empty()
    }

    /// Creates the routers. `/healthz`, `/readyz`, `/metrics` and gRPC methods take precedence over
    /// routes of the program.
    pub(crate) fn into_routers(mut self, process: &ProcessState) -> Result<Routers, StartError> {
        let health = process.health.clone().with_selection(self.checks);
        let mut common_segments = OPERATIONS.to_vec();
        let mut common = if self.omits_metrics {
            common_segments.retain(|segment| *segment != "metrics");
            lifecycle::probes(health.clone())
        } else {
            lifecycle::operations(health.clone(), process.metrics.clone())
        };
        if self.http.has_routes() {
            let record_route = MapRequestLayer::new(lifecycle::record_route);
            self.http = self.http.route_layer(record_route);
        }

        if !self.grpc_names.is_empty() {
            common_segments.extend(COMMON_SERVICES);
            common_segments.extend(&self.grpc_names);
            if !self.descriptors.is_empty() {
                add_reflection(&mut self.grpc, &self.descriptors, &self.grpc_names)?;
            }
            let health = HealthService::with_services(health, self.grpc_names);
            self.grpc.add_service(HealthServer::new(health));
            common = common.merge(self.grpc.routes().into_axum_router());
        }

        // With a state, axum creates the services of all handlers now, and not for each request.
        let program: Router = match &self.http_handler {
            Some(handler) => router_for(handler.clone()),
            None => self.http.with_state(()),
        };

        // `common` also gets requests for routes of the program such as `/metrics/daily`.
        let fallback = program.clone().layer(map_response(into_envelope));
        Ok(Routers {
            common: common.fallback_service(fallback),
            common_segments,
            program,
            handler: self.http_handler,
        })
    }
}

/// The routers of a service.
pub(crate) struct Routers {
    /// The routes that every service has, and the gRPC methods. It passes other requests on to the
    /// program.
    pub(crate) common: Router,
    /// The first segments of the paths in `common`.
    common_segments: Vec<&'static str>,
    /// The HTTP routes of the program. If there is a `handler`, this router only calls it.
    pub(crate) program: Router,
    /// The function that responds to HTTP requests, if the program has one. A direct call is faster
    /// than a call through `program`.
    pub(crate) handler: Option<RequestHandler>,
}

impl Routers {
    /// Whether `common` may have a route for a path, because it has one with the same first
    /// segment.
    pub(crate) fn may_be_common(&self, path: &str) -> bool {
        let has_segment = |segment: &&str| {
            let rest = path.get(1..).and_then(|path| path.strip_prefix(segment));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.common_segments.iter().any(has_segment)
    }
}

/// Adds the reflection services, which list the given services and those that every service has.
/// Clients from 2023 and earlier use `v1alpha`, newer ones `v1`.
fn add_reflection(
    grpc: &mut RoutesBuilder,
    descriptors: &[&'static [u8]],
    names: &[&'static str],
) -> Result<(), StartError> {
    let builder = || {
        let builder = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
        let builder = descriptors.iter().fold(builder, |builder, encoded| {
            builder.register_encoded_file_descriptor_set(encoded)
        });
        let names = names.iter().chain(&COMMON_SERVICES);
        names.fold(builder, |builder, name| builder.with_service_name(*name))
    };
    let invalid = |error| StartError::Setting(format!("invalid gRPC descriptors: {error}"));
    grpc.add_service(builder().build_v1().map_err(invalid)?)
        .add_service(builder().build_v1alpha().map_err(invalid)?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::{
        body::{Body, HttpBody, to_bytes},
        routing::get,
    };
    use catena_middleware::{Error, Health, observe::RequestMetrics};
    use catena_telemetry::metrics::Registry;
    use http::{Request, StatusCode};
    use tower::ServiceExt;

    use super::*;
    use crate::dispatcher::Dispatcher;

    fn router_with(routes: Routes) -> Router {
        let metrics = Arc::new(Registry::new().unwrap());
        let request_metrics = Arc::new(RequestMetrics::register(&metrics).unwrap());
        let process = ProcessState::new(Health::new(), metrics, request_metrics);
        let dispatcher = Dispatcher {
            authentication: None,
            compression: None,
            gate: None,
            guard: None,
            visitors: None,
            reporter: None,
            routers: routes.into_routers(&process).unwrap(),
        };
        router_for(dispatcher.into_handler())
    }

    #[tokio::test]
    async fn errors_have_the_same_length_for_head_as_for_get() {
        let missing = async || (StatusCode::NOT_FOUND, "no such item");
        let mut routes = Routes::default();
        routes.add_http(Router::new().route("/items/7", get(missing)));
        let router = router_with(routes);
        let request = Request::get("/items/7").body(Body::empty()).unwrap();
        let response = router.clone().oneshot(request).await.unwrap();
        let body = to_bytes(response.into_body(), 4096).await.unwrap();
        let request = Request::head("/items/7").body(Body::empty()).unwrap();
        let response = router.oneshot(request).await.unwrap();
        let length = response.headers()["content-length"].to_str().unwrap();
        assert_eq!(length, body.len().to_string());
        assert!(response.body().is_end_stream());
    }

    #[tokio::test]
    async fn the_fallback_of_the_program_is_kept() {
        let mut routes = Routes::default();
        routes.add_http(
            Router::new()
                .fallback(async || Error::new(404, "NO_SUCH_PAGE", "no such page"))
                .route("/", get(async || "root"))
                .route("/metrics/daily", get(async || "daily")),
        );

        let router = router_with(routes);
        for (path, expected) in [
            ("/", "root"),
            ("/nothing", "NO_SUCH_PAGE"),
            ("/healthz", "alive"),
            ("/metrics/daily", "daily"),
            ("/metrics/nothing", "NO_SUCH_PAGE"),
        ] {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            let body = to_bytes(response.into_body(), 4096).await.unwrap();
            let text = String::from_utf8_lossy(&body);
            assert!(text.contains(expected), "{path}: {text}");
        }
    }
}
