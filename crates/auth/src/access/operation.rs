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
    /// Whether the setting `manage-users` applies.
    pub(crate) manages_users: bool,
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
        let operation = |name: &str, method, path: &str, manages_users| Self {
            manages_users,
            ..Self::new(
                &format!("catena.user.v1.Users/{name}"),
                vec![(method, path.to_owned())],
            )
        };
        let mut get = operation("Get", Method::GET, "/users/{}", false);
        get.routes.push((Method::GET, "/user/{}".to_owned()));
        get.grpc_paths.push("/example.UserService/GetUser".into());

        vec![
            get,
            operation("Create", Method::POST, "/users", false),
            operation("List", Method::GET, "/users", true),
            operation("Update", Method::PUT, "/users/{}", true),
            operation("Patch", Method::PATCH, "/users/{}", true),
            operation("Delete", Method::DELETE, "/users/{}", true),
        ]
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
