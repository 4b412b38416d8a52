//! [`Operation`]: the requests that do the same in a built-in service.

use std::sync::LazyLock;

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

    /// The operations of the user service.
    pub fn of_user_service() -> Vec<Self> {
        let operation = |name: &str, method, path: &str| {
            let grpc_method = format!("catena.user.v1.Users/{name}");
            Self::new(&grpc_method, vec![(method, path.to_owned())])
        };
        let managed = |name, method, path| {
            let mut operation = operation(name, method, path);
            let paths = operation.requests().map(|(_, path)| path.to_owned());
            operation.managed_paths = paths.collect();
            operation
        };

        // The further paths return no email address.
        let mut get = managed("Get", Method::GET, "/users/{}");
        get.routes.push((Method::GET, "/user/{}".to_owned()));
        get.grpc_paths.push("/example.UserService/GetUser".into());

        vec![
            get,
            operation("Create", Method::POST, "/users"),
            managed("List", Method::GET, "/users"),
            managed("Update", Method::PUT, "/users/{}"),
            managed("Patch", Method::PATCH, "/users/{}"),
            managed("Delete", Method::DELETE, "/users/{}"),
        ]
    }

    /// The operation of a gRPC method to which `manage-users` applies.
    pub(crate) fn of_managed_method(path: &str) -> Option<&'static Self> {
        static ALL: LazyLock<Vec<Operation>> = LazyLock::new(Operation::of_user_service);
        ALL.iter().find(|operation| operation.is_managed(path))
    }

    /// Whether `manage-users` applies to a path of [`requests`](Self::requests).
    pub(crate) fn is_managed(&self, path: &str) -> bool {
        self.managed_paths.iter().any(|managed| managed == path)
    }

    /// The operation of the chat service.
    pub fn of_chat_service() -> Vec<Self> {
        let routes = vec![(Method::GET, "/chat".to_owned())];
        vec![Self {
            is_websocket: true,
            ..Self::new("example.ChatService/BidirectionalChat", routes)
        }]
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
