//! Decides whether a request can be repeated.
//!
//! An `Idempotency-Key` decides nothing: any client can send one, and most services ignore it.

use catena_middleware::protocol::{Protocol, Repeatable};
use http::{Method, Request};

use crate::settings::IdempotencyLevel;

/// The HTTP methods that may be repeated.
pub(crate) const IDEMPOTENT_METHODS: [Method; 5] = [
    Method::GET,
    Method::HEAD,
    Method::OPTIONS,
    Method::PUT,
    Method::DELETE,
];

/// The level that the protocol implies for this request, or `declared` from the settings, whichever
/// is higher.
pub(super) fn idempotency_level<B>(
    protocol: Protocol,
    request: &Request<B>,
    declared: IdempotencyLevel,
) -> IdempotencyLevel {
    let promised = match (protocol, request.method()) {
        (Protocol::Http, &Method::GET) => IdempotencyLevel::ReadOnly,
        // HEAD and OPTIONS change nothing either, but their empty responses are useless as a fallback.
        (Protocol::Http, method) if IDEMPOTENT_METHODS.contains(method) => {
            IdempotencyLevel::Idempotent
        }
        _ if request.extensions().get::<Repeatable>().is_some() => IdempotencyLevel::Idempotent,
        _ => IdempotencyLevel::Unknown,
    };
    promised.max(declared)
}
