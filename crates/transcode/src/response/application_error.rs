//! Errors with a status code of the application, such as `status.Error(12007, "bad password")` in Go.

use catena_middleware::error::{Error, reasons};
use catena_registry::channel::HandlerError;
use http::HeaderMap;
use tonic::{Code, Status};

/// tonic turns such a code into `UNKNOWN`, so it is kept in the metadata. Clients get no metadata whose
/// name begins with `grpc-`.
const CODE: &str = "grpc-application-code";

/// Kitex's own status for a service that the server lacks. An application can use this number too,
/// so the message must fit as well.
const KITEX_UNKNOWN_SERVICE: i64 = 20;

/// Adds the application's code, if the trailers have one, to the status that was read from them.
pub(crate) fn with_code(mut status: Status, trailers: &HeaderMap) -> Status {
    let code = match HandlerError::of(trailers) {
        Some(HandlerError::Business(code)) => Some(code),
        Some(HandlerError::Plain) | None => trailers
            .get(Status::GRPC_STATUS)
            .and_then(|code| code.to_str().ok()?.parse::<i64>().ok())
            .filter(|code| *code > Code::Unauthenticated as i64),
    };
    if code == Some(KITEX_UNKNOWN_SERVICE) && status.message().starts_with("unknown service") {
        return Status::unimplemented(status.message());
    }
    if let Some(code) = code {
        status.metadata_mut().insert(CODE, code.into());
    }
    status
}

pub(super) fn code(status: &Status) -> Option<i64> {
    status.metadata().get(CODE)?.to_str().ok()?.parse().ok()
}

/// Some applications use HTTP's codes. Those from 500 are internal errors, whose texts stay hidden.
pub(super) fn new(code: i64, status: Status) -> Error {
    let refusal = |http| Error::new(http, "APPLICATION_ERROR", status.message().to_owned());
    let error = match u16::try_from(code) {
        // In an envelope, this code means success.
        Ok(200) => return refusal(400).with_source(status),
        Ok(http @ 400..500) => refusal(http),
        Ok(500..600) => Error::of(&reasons::INTERNAL),
        _ => refusal(400),
    };
    error.with_application_code(code).with_source(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_service_of_kitex_is_no_error_of_the_application() {
        let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, 20.into())]);
        let missing = with_code(Status::unknown("unknown service Shop"), &trailers);
        assert_eq!(
            (missing.code(), code(&missing)),
            (Code::Unimplemented, None)
        );

        let refusal = with_code(Status::unknown("sold out"), &trailers);
        assert_eq!(code(&refusal), Some(20));
    }
}
