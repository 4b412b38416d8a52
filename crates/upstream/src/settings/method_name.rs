//! The names of methods in the settings.
//!
//! A call has the name `GET` over HTTP, and `shop.Orders/Get` over gRPC. In the settings, a gRPC
//! method may also have the last part of its name alone.

/// The methods of HTTP and of its common extensions.
pub(super) const HTTP_METHODS: [&str; 20] = [
    "GET",
    "HEAD",
    "POST",
    "PUT",
    "PATCH",
    "DELETE",
    "OPTIONS",
    "TRACE",
    "CONNECT",
    "QUERY",
    "PURGE",
    "PROPFIND",
    "PROPPATCH",
    "MKCOL",
    "COPY",
    "MOVE",
    "LOCK",
    "UNLOCK",
    "REPORT",
    "SEARCH",
];

/// The name of a gRPC method without its service: `GetUser` for `example.UserService/GetUser`.
pub(super) fn short_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Whether a name in the settings is exactly this name. A full name may start with a slash, as the
/// path of a gRPC call does.
pub(super) fn is_exactly(written: &str, name: &str) -> bool {
    written.strip_prefix('/').unwrap_or(written) == name
}

/// Whether a name in the settings is this HTTP method, in any letter case.
pub(super) fn is_http_method(written: &str, name: &str) -> bool {
    written.eq_ignore_ascii_case(name) && HTTP_METHODS.contains(&name)
}

/// Why a name in the settings matches no call. `None` if it can match.
pub(super) fn problem(written: &str) -> Option<&'static str> {
    let is_identifier = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };

    let name = written.strip_prefix('/').unwrap_or(written);
    let can_match = match name.split_once('/') {
        Some((service, method)) => service.split('.').all(is_identifier) && is_identifier(method),
        None if ["*", "all", "any", "ALL", "ANY"].contains(&name) => {
            return Some(
                "matches no method: there is no wildcard, and the settings of the service itself \
                 apply to all of its methods",
            );
        }
        // A name in capitals is a misspelt HTTP method rather than a gRPC method.
        None if name == name.to_ascii_uppercase() => HTTP_METHODS.contains(&name),
        None => is_identifier(name),
    };

    (!can_match).then_some(
        "matches no method: use one HTTP method such as GET, or one gRPC method such as GetOrder \
         or shop.Orders/GetOrder",
    )
}
