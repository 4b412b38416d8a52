//! [`is_broad`]: tells a path that names one of Catena's endpoints from a path that only matches it.

use catena_middleware::path::{PathPattern, Segment};

/// First segments that Catena's endpoints share with unrelated ones.
const SHARED_SEGMENTS: [&str; 5] = ["v1", "v2", "v3", "admin", ".well-known"];

/// Whether the path of a rule or a route has a parameter where an endpoint has its name. `/{*rest}` and
/// `/v1/{*rest}` are broad; `/v1/config/{*rest}` and `/users/{id}` are not.
///
/// Literal segments take precedence, so a broad path never hides a path that names the endpoint.
pub fn is_broad(path: &PathPattern) -> bool {
    match path.segments() {
        [
            Segment::Literal(first),
            Segment::Parameter(_) | Segment::Rest(_),
            ..,
        ] => SHARED_SEGMENTS.contains(&first.as_str()),
        _ => !path.starts_with_literal(),
    }
}
