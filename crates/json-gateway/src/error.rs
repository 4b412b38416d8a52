//! Bodies and HTTP statuses of errors, as in etcd 3.6 and later.

use http::StatusCode;
use tonic::{Code, Status};

/// The body of a failed call: `{"code":5,"message":"…"}`.
pub(crate) fn body(status: &Status) -> String {
    let code = status.code() as i32;
    let message = serde_json::Value::from(status.message());
    format!(r#"{{"code":{code},"message":{message}}}"#)
}

/// The last line of a failed stream.
pub(crate) fn stream_line(status: &Status) -> String {
    format!("{{\"error\":{}}}\n", body(status))
}

/// The HTTP status of a failed call.
pub(crate) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).expect("499 is a valid status"),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

/// The error of a request or a call that has taken too long.
pub(crate) fn deadline_exceeded() -> Status {
    catena_api::errors::DEADLINE_EXCEEDED.into()
}
