//! A CORS preflight gets the decision of the route that will take the announced request.
//!
//! Otherwise, the upstream of a catch-all route could allow a request that another route then runs, and
//! the browser would hide the response. A preflight needs no token, and many handlers ignore the method,
//! so it is never passed to a route whose `methods` lack `OPTIONS`.

use http::{Method, Request, header};

use super::{RouteSettings, settings::Target};

/// The method that a preflight announces; `None` for any other request.
pub(super) fn announced_method<B>(request: &Request<B>) -> Option<Method> {
    if request.method() != Method::OPTIONS {
        return None;
    }
    let name = request
        .headers()
        .get(header::ACCESS_CONTROL_REQUEST_METHOD)?;
    Method::from_bytes(name.as_bytes()).ok()
}

/// Whether the route that matches a preflight may answer it in the name of the `announced` route.
pub(super) fn may_answer(matching: &RouteSettings, announced: &RouteSettings) -> bool {
    let is_for_preflights = matching.conditions.methods == [Method::OPTIONS];
    match &announced.target {
        _ if is_for_preflights => true,
        Target::Grpc(_) | Target::Annotated(_) => false,
        target => {
            std::ptr::eq(matching, announced)
                || (matching.rules().is_forwarded && target.overlaps(&matching.target))
        }
    }
}
