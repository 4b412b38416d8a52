//! Calls any gRPC service with JSON. [`catena_transcode`] explains how.

pub use catena_transcode::{
    DescriptorSets, GrpcMethod, Transcoder, UNKNOWN_METHOD, WEBSOCKET_REQUIRED,
};

use crate::endpoints::ServiceRoutes;

/// Lists the routes that the annotations `google.api.http` of gRPC services declare: the HTTP
/// method, the path, and the gRPC method as `package.Service/Method`.
///
/// The arguments are those of [`serve_annotated`](crate::LiveFeatures::serve_annotated).
pub fn annotated_routes(
    descriptors: &[u8],
    grpc_services: &[&str],
) -> Result<Vec<(String, String, String)>, String> {
    let routes = catena_transcode::annotated::read("", descriptors, grpc_services, &own_paths())?;
    let rules = routes.into_iter().map(|route| route.rule);
    let rows = rules.map(|rule| (rule.http_method, rule.path.to_string(), rule.grpc_method));
    Ok(rows.collect())
}

/// The paths that no annotation may hide.
pub(crate) fn own_paths() -> Vec<&'static str> {
    let own = ServiceRoutes::default().with_own_endpoints();
    own.iter().map(|route| route.path).collect()
}
