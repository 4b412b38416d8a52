//! [`Operation`]: the requests that do the same in a built-in service.

use catena_middleware::protocol::is_websocket;
use http::{Method, Request};

/// An operation of a built-in service. An access rule for one of its REST routes or gRPC methods
/// applies to all of them.
#[derive(Clone, Debug, Default)]
pub struct Operation {
    /// The paths of the gRPC methods.
    grpc_paths: Vec<String>,
    /// The REST routes. `{}` in a path stands for any segment.
    routes: Vec<(Method, String)>,
    /// Whether only WebSockets at these routes are the operation.
    is_websocket: bool,
    /// The paths to which the setting `manage-users` applies.
    managed_paths: Vec<String>,
}

impl Operation {
    /// The operation of a gRPC method, `package.Service/Method`, and of its REST routes. `{}` in a
    /// path stands for any segment.
    pub fn new(grpc_method: &str, routes: Vec<(Method, String)>) -> Self {
        Self {
            grpc_paths: vec![format!("/{grpc_method}")],
            routes,
            ..Self::default()
        }
    }

    /// Makes the paths that it has so far need a scope of the setting `manage-users`.
    #[must_use]
    pub fn managed(mut self) -> Self {
        self.managed_paths = self.requests().map(|(_, path)| path.to_owned()).collect();
        self
    }

    /// Adds the paths of another operation, which does the same.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.grpc_paths.extend(other.grpc_paths);
        self.routes.extend(other.routes);
        self
    }

    /// Makes only WebSockets at its routes the operation, and not the pages at the same paths.
    #[must_use]
    pub fn websocket(mut self) -> Self {
        self.is_websocket = true;
        self
    }

    /// Whether `manage-users` applies to a path of [`requests`](Self::requests).
    pub(crate) fn is_managed(&self, path: &str) -> bool {
        self.managed_paths.iter().any(|managed| managed == path)
    }

    /// The methods and paths of the operation.
    pub(crate) fn requests(&self) -> impl Iterator<Item = (&Method, &str)> {
        let grpc = self.grpc_paths.iter();
        let grpc = grpc.map(|path| (&Method::POST, path.as_str()));
        let routes = self.routes.iter();
        grpc.chain(routes.map(|(method, path)| (method, path.as_str())))
    }

    /// The item of [`requests`](Self::requests) that a request is. A configured route can have the
    /// path of a REST route, but leads to another service.
    pub(crate) fn find<B>(
        &self,
        request: &Request<B>,
        has_configured_route: bool,
    ) -> Option<(&Method, &str)> {
        let path = request.uri().path();
        // gRPC servers execute a call with any HTTP method.
        if let Some(path) = self.grpc_paths.iter().find(|known| *known == path) {
            return Some((&Method::POST, path));
        }
        if has_configured_route {
            return None;
        }

        let method = match *request.method() {
            Method::HEAD => &Method::GET,
            _ => request.method(),
        };
        let mut routes = self.routes.iter();
        let (method, path) = routes.find(|route| route.0 == method && matches(&route.1, path))?;
        (!self.is_websocket || is_websocket(request.headers())).then_some((method, path))
    }
}

/// Whether a path matches a route whose only parameter, if any, is its last segment. The gateway
/// calls the methods of all other routes over gRPC.
fn matches(route: &str, path: &str) -> bool {
    match route.strip_suffix("{}") {
        Some(prefix) => path
            .strip_prefix(prefix)
            .is_some_and(|id| !id.is_empty() && !id.contains('/')),
        None => route == path,
    }
}
