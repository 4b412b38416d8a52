//! [`DocumentedRoute`]: a route with its documentation.

use axum::{handler::Handler, routing::MethodRouter};
use catena_middleware::{error::Reason, fixed_route::FixedRoute};
use serde_json::Value;

use crate::Access;

/// A route with the documentation for users.
#[derive(Debug)]
pub struct DocumentedRoute {
    /// The HTTP method.
    pub method: &'static str,
    /// The path with its parameters.
    pub path: &'static str,
    /// A short description.
    pub about: &'static str,
    /// Who may call it, unless an access rule names its path.
    pub access: DefaultAccess,
    /// Whether it has no timeout, as a WebSocket needs.
    pub is_stream: bool,
    /// The parameters in the path, the query and the headers.
    pub parameters: &'static [Parameter],
    /// The body of requests.
    pub body: Option<Content>,
    /// The responses that are not errors.
    pub responses: &'static [DocumentedResponse],
    /// The errors of this route, besides those that all routes have.
    pub errors: &'static [&'static Reason],
}

/// Who may call a route by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultAccess {
    /// Any valid token.
    Token,
    /// A token with this scope.
    Scope(&'static str),
    /// Everyone. A rule such as `/{*rest}` can close the route.
    Public,
    /// Everyone gets the page, but its WebSocket needs a token.
    PublicPage,
}

impl From<DefaultAccess> for Access {
    fn from(access: DefaultAccess) -> Self {
        match access {
            DefaultAccess::Token => Self::Token { scopes: Vec::new() },
            DefaultAccess::Scope(scope) => Self::scope(scope),
            DefaultAccess::Public => Self::Public,
            DefaultAccess::PublicPage => Self::PublicPage,
        }
    }
}

/// A parameter of a request.
#[derive(Debug)]
pub struct Parameter {
    /// Where the parameter is: `path`, `query` or `header`.
    pub location: &'static str,
    /// Its name.
    pub name: &'static str,
    /// A short description.
    pub about: &'static str,
    /// Returns its JSON Schema.
    pub schema: fn() -> Value,
    /// Whether a request must have it.
    pub is_required: bool,
}

/// The content of a body. The functions return its JSON Schema.
#[derive(Clone, Copy, Debug)]
pub enum Content {
    /// The payload of the gateway's envelope.
    Data(fn() -> Value),
    /// JSON without an envelope.
    Json(fn() -> Value),
    /// A text of this media type.
    Text(&'static str),
}

/// A response that is not an error.
#[derive(Debug)]
pub struct DocumentedResponse {
    /// The HTTP status.
    pub status: u16,
    /// A short description.
    pub about: &'static str,
    /// The names and descriptions of the headers.
    pub headers: &'static [(&'static str, &'static str)],
    /// The body, if it has one.
    pub content: Option<Content>,
}

impl DocumentedRoute {
    /// A route that needs a token, without parameters, body, responses and additional errors.
    pub const fn new(method: &'static str, path: &'static str, about: &'static str) -> Self {
        Self {
            method,
            path,
            about,
            access: DefaultAccess::Token,
            is_stream: false,
            parameters: &[],
            body: None,
            responses: &[],
            errors: &[],
        }
    }

    /// Routes the method of this route to a handler. Routers get all methods and paths from the
    /// table, so that no route is without documentation.
    pub fn to<H, T, S>(&'static self, handler: H) -> MethodRouter<S>
    where
        H: Handler<T, S>,
        T: 'static,
        S: Clone + Send + Sync + 'static,
    {
        let Self { method, path, .. } = *self;
        FixedRoute { method, path }.to(handler)
    }
}

impl Parameter {
    /// A parameter of the path.
    pub const fn path(name: &'static str, about: &'static str, schema: fn() -> Value) -> Self {
        Self {
            location: "path",
            name,
            about,
            schema,
            is_required: true,
        }
    }

    /// An optional parameter of the query.
    pub const fn query(name: &'static str, about: &'static str, schema: fn() -> Value) -> Self {
        Self {
            location: "query",
            name,
            about,
            schema,
            is_required: false,
        }
    }

    /// An optional header.
    pub const fn header(name: &'static str, about: &'static str, schema: fn() -> Value) -> Self {
        Self {
            location: "header",
            name,
            about,
            schema,
            is_required: false,
        }
    }

    /// Makes the parameter required.
    pub const fn required(mut self) -> Self {
        self.is_required = true;
        self
    }
}

impl DocumentedResponse {
    /// A response without additional headers.
    pub const fn new(status: u16, about: &'static str, content: Option<Content>) -> Self {
        Self {
            status,
            about,
            headers: &[],
            content,
        }
    }

    /// Status 200 with a payload in the envelope.
    pub const fn data(about: &'static str, schema: fn() -> Value) -> Self {
        Self::new(200, about, Some(Content::Data(schema)))
    }
}
