//! Errors of the configuration centre as HTTP responses. The gateway's own API for documents uses
//! them too, so that both APIs report an error in the same way.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use catena_middleware::{
    error::{Error, Reason, reasons},
    validate::Violation,
};
use http::{HeaderValue, header};

/// `Retry-After` if the store is unreachable.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// No instance has the address in the request.
pub static INSTANCE_NOT_FOUND: Reason = Reason::with_text(
    404,
    "INSTANCE_NOT_FOUND",
    "the service has no such instance",
);

/// The registry accepts no further instance.
pub static TOO_MANY_INSTANCES: Reason = Reason::with_text(
    429,
    "TOO_MANY_INSTANCES",
    "the registry has too many instances",
);

/// The gateway follows no further service.
pub static TOO_MANY_SERVICES: Reason = Reason::with_text(
    429,
    "TOO_MANY_SERVICES",
    "clients have asked this gateway for too many different services",
);

/// The gateway follows no further document.
pub(crate) static TOO_MANY_DOCUMENTS: Reason = Reason::with_text(
    429,
    "TOO_MANY_DOCUMENTS",
    "clients listen to too many different documents at this gateway",
);

/// The gateway serves no further namespace.
pub static TOO_MANY_NAMESPACES: Reason = Reason::with_text(
    429,
    "TOO_MANY_NAMESPACES",
    "clients use too many different namespaces at this gateway",
);

/// The store has refused the gateway.
pub(crate) static GATEWAY_LACKS_RIGHTS: Reason = Reason::with_text(
    500,
    "GATEWAY_LACKS_RIGHTS",
    "the gateway's user in the store lacks rights: run `catena ctl grant gateway --nacos` for this namespace",
);

/// An error of the configuration centre, or of the request itself.
pub enum ApiError {
    /// The configuration centre has failed, or has refused the request.
    Config(catena_config::Error),
    /// Any other error.
    Request(Error),
}

/// The result of a handler.
pub type Result<T> = std::result::Result<T, ApiError>;

impl From<catena_config::Error> for ApiError {
    fn from(error: catena_config::Error) -> Self {
        Self::Config(error)
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        Self::Request(error)
    }
}

impl From<catena_client::Error> for ApiError {
    fn from(error: catena_client::Error) -> Self {
        match crate::records::is_denied(&error) {
            true => Error::of(&GATEWAY_LACKS_RIGHTS).with_source(error).into(),
            false => catena_config::Error::Store(error).into(),
        }
    }
}

impl From<catena_registry::Error> for ApiError {
    fn from(error: catena_registry::Error) -> Self {
        use catena_registry::Error as Registry;
        match error {
            Registry::Store(error) => error.into(),
            Registry::BadName { .. } | Registry::BadInstance { .. } => {
                Error::new(400, error.reason(), error.to_string()).into()
            }
            Registry::TooMany { .. } => Error::of(&TOO_MANY_SERVICES).into(),
            _ => Error::of(&reasons::UNAVAILABLE).with_source(error).into(),
        }
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Config(error) => to_service_error(error),
            ApiError::Request(error) => error,
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let error = match self {
            Self::Request(error) => return error.into_response(),
            Self::Config(error) => error,
        };
        let current = match &error {
            // Version 0 means that there may be no document.
            catena_config::Error::Conflict { current, .. } if *current > 0 => Some(*current),
            _ => None,
        };
        let mut response = to_service_error(error).into_response();
        if let Some(current) = current {
            response.headers_mut().insert(header::ETAG, etag(current));
        }
        response
    }
}

/// The entity tag of a version.
pub fn etag(version: u64) -> HeaderValue {
    let text = format!("\"{version}\"");
    HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static("\"0\""))
}

/// The HTTP status of each error of the configuration centre. The texts of these errors never
/// contain values, so clients may see them.
fn to_service_error(error: catena_config::Error) -> Error {
    use catena_config::Error as Config;

    let public = |code| Error::new(code, error.reason(), error.to_string());
    match &error {
        Config::BadName { .. } => public(400),
        Config::Absent { .. } => public(404),
        Config::Conflict { .. } => public(412),
        Config::TooMuch { .. } => public(413),
        Config::Unreadable { line, column, .. } => {
            let position = match line {
                0 => "content".to_owned(),
                _ => format!("content:{line}:{column}"),
            };
            public(422).with_violations(vec![Violation::new(position, "format", error.to_string())])
        }
        Config::Refused(violations) => {
            let violations = violations.iter().map(|violation| {
                Violation::new(
                    violation.path.clone(),
                    violation.rule,
                    violation.message.clone(),
                )
            });
            public(422).with_violations(violations.collect())
        }
        Config::Sealed { path, .. } => public(422).with_violations(vec![Violation::new(
            path.clone(),
            "sealed",
            error.to_string(),
        )]),
        Config::Unresolved { .. }
        | Config::Cycle { .. }
        | Config::BadPlaceholder { .. }
        | Config::Missing { .. }
        | Config::Mistyped { .. } => public(422),
        Config::Store(cause) if cause.is_transient() => Error::of(&reasons::UNAVAILABLE)
            .with_retry_after(RETRY_AFTER)
            .with_source(error),
        Config::Closed | Config::NotReady { .. } => Error::of(&reasons::UNAVAILABLE)
            .with_retry_after(RETRY_AFTER)
            .with_source(error),
        Config::Store(_) | Config::File { .. } => Error::internal(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_has_the_current_version_as_etag() {
        let conflict = catena_config::Error::Conflict {
            document: "prod/user/main".to_owned(),
            current: 8,
        };
        let response = ApiError::from(conflict).into_response();
        assert_eq!(response.status(), 412);
        assert_eq!(response.headers()["etag"], "\"8\"");
    }

    #[test]
    fn each_error_has_its_status() {
        let refused = catena_config::Error::Refused(vec![catena_config::Violation {
            path: "server.port".to_owned(),
            rule: "type",
            message: "must be of type integer".to_owned(),
        }]);
        let error = to_service_error(refused);
        assert_eq!((error.code(), error.reason()), (422, "CONFIG_INVALID"));
        assert_eq!(error.violations()[0].field, "server.port");

        let unreadable = |line| catena_config::Error::Unreadable {
            document: "main".to_owned(),
            line,
            column: line,
            reason: "not YAML",
        };
        for (line, field) in [(0, "content"), (2, "content:2:2")] {
            let error = to_service_error(unreadable(line));
            assert_eq!(error.violations()[0].field, field);
        }

        let absent = catena_config::Error::Absent {
            what: "document",
            name: "x".to_owned(),
        };
        assert_eq!(to_service_error(absent).code(), 404);

        let away = to_service_error(catena_config::Error::Closed);
        assert_eq!((away.code(), away.retry_after()), (503, Some(RETRY_AFTER)));
    }
}
