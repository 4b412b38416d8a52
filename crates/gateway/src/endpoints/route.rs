//! [`DocumentedRoute`]: a route with its documentation.

use axum::{handler::Handler, routing::MethodRouter};
use catena_middleware::{error::Reason, fixed_route::FixedRoute};
use serde_json::Value;

use super::Route;

/// A route with the documentation for users.
#[derive(Debug)]
pub(crate) struct DocumentedRoute {
    /// The HTTP method.
    pub method: &'static str,
    /// The path with its parameters.
    pub path: &'static str,
    /// A short description.
    pub about: &'static str,
    /// The group with which the route is served.
    pub group: Group,
    /// The parameters in the path, the query and the headers.
    pub(crate) parameters: &'static [Parameter],
    /// The body of requests.
    pub(crate) body: Option<Content>,
    /// The responses that are not errors.
    pub(crate) responses: &'static [DocumentedResponse],
    /// The errors of this route, besides those of its group.
    pub(crate) errors: &'static [&'static Reason],
}

/// Routes that are served together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Users.
    Users,
    /// The health of the process.
    Process,
    /// The documentation of the routes.
    Documentation,
    /// The chat page and its WebSocket: [`chat::router`](crate::chat::router).
    Chat,
    /// Requests that run in the background. They exist only with
    /// [`LiveFeatures`](crate::LiveFeatures).
    Jobs,
    /// The configuration centre, on the [admin port](crate::admin).
    Config,
    /// Logins: [`auth::router`](crate::routes::auth::router). They exist only with authentication.
    Login,
    /// The metrics and the targets for Prometheus, on the [admin port](crate::admin).
    Metrics,
}

impl Group {
    /// Whether only the admin port serves these routes.
    pub(crate) fn is_management(self) -> bool {
        matches!(self, Self::Config | Self::Metrics)
    }
}

/// A parameter of a request.
#[derive(Debug)]
pub(crate) struct Parameter {
    /// Where the parameter is: `path`, `query` or `header`.
    pub(crate) location: &'static str,
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) schema: fn() -> Value,
    pub(crate) is_required: bool,
}

/// The content of a body. The functions return its JSON Schema.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Content {
    /// The payload of the gateway's envelope.
    Data(fn() -> Value),
    /// JSON without an envelope.
    Json(fn() -> Value),
    /// A text of this media type.
    Text(&'static str),
}

/// A response that is not an error.
#[derive(Debug)]
pub(crate) struct DocumentedResponse {
    pub(crate) status: u16,
    pub(crate) about: &'static str,
    /// The names and descriptions of the headers.
    pub(crate) headers: &'static [(&'static str, &'static str)],
    pub(crate) content: Option<Content>,
}

impl DocumentedRoute {
    /// A route without parameters, body, responses and additional errors.
    pub(crate) const fn new(
        group: Group,
        method: &'static str,
        path: &'static str,
        about: &'static str,
    ) -> Self {
        Self {
            method,
            path,
            about,
            group,
            parameters: &[],
            body: None,
            responses: &[],
            errors: &[],
        }
    }

    /// The short form for lists of routes.
    pub(super) const fn summary(&self) -> Route {
        Route {
            method: self.method,
            path: self.path,
            about: self.about,
        }
    }

    /// Whether requests can have an `Idempotency-Key`.
    pub(crate) fn accepts_idempotency_key(&self) -> bool {
        // Responses to logins contain tokens, which must not be stored.
        matches!(self.method, "POST" | "PATCH")
            && matches!(self.group, Group::Users | Group::Config)
    }

    /// Routes the method of this route to a handler. Routers get all methods and paths from the
    /// table, so that no route is without documentation.
    pub(crate) fn to<H, T, S>(&'static self, handler: H) -> MethodRouter<S>
    where
        H: Handler<T, S>,
        T: 'static,
        S: Clone + Send + Sync + 'static,
    {
        let is_documented = super::DOCUMENTED
            .iter()
            .any(|known| std::ptr::eq(*known, self));
        assert!(is_documented, "{self:?} is not in the table");
        let Self { method, path, .. } = *self;
        FixedRoute { method, path }.to(handler)
    }
}

impl Parameter {
    /// A parameter of the path.
    pub(crate) const fn path(
        name: &'static str,
        about: &'static str,
        schema: fn() -> Value,
    ) -> Self {
        Self {
            location: "path",
            name,
            about,
            schema,
            is_required: true,
        }
    }

    /// An optional parameter of the query.
    pub(crate) const fn query(
        name: &'static str,
        about: &'static str,
        schema: fn() -> Value,
    ) -> Self {
        Self {
            location: "query",
            name,
            about,
            schema,
            is_required: false,
        }
    }

    /// An optional header.
    pub(crate) const fn header(
        name: &'static str,
        about: &'static str,
        schema: fn() -> Value,
    ) -> Self {
        Self {
            location: "header",
            name,
            about,
            schema,
            is_required: false,
        }
    }

    /// Makes the parameter required.
    pub(crate) const fn required(mut self) -> Self {
        self.is_required = true;
        self
    }
}

impl DocumentedResponse {
    /// A response without additional headers.
    pub(crate) const fn new(status: u16, about: &'static str, content: Option<Content>) -> Self {
        Self {
            status,
            about,
            headers: &[],
            content,
        }
    }

    /// Status 200 with a payload in the envelope.
    pub(crate) const fn data(about: &'static str, schema: fn() -> Value) -> Self {
        Self::new(200, about, Some(Content::Data(schema)))
    }
}
