//! Converts network errors to gRPC statuses and back.

use std::error::Error;

use catena_runtime::NetError;
use tonic::{Code, ConnectError, Status};

/// The status for a caller.
pub(super) fn to_status(error: NetError) -> Status {
    match error {
        NetError::Refused(text) => Status::failed_precondition(text),
        NetError::Timeout => Status::deadline_exceeded(NetError::Timeout.to_string()),
        // An error of a nested call, which this member made for the caller.
        NetError::Unreachable(text) | NetError::Lost(text) => Status::unavailable(text),
    }
}

/// The network error for a status.
pub(super) fn from_status(status: &Status) -> NetError {
    match status.code() {
        Code::FailedPrecondition => NetError::Refused(status.message().to_owned()),
        Code::DeadlineExceeded | Code::Cancelled => NetError::Timeout,
        // A member that waits for its data has taken over the port.
        Code::Unimplemented => NetError::Unreachable("the member is not running".to_owned()),
        // The session is unknown, so the request was not processed.
        Code::Unauthenticated => NetError::Unreachable(status.message().to_owned()),
        Code::Unavailable if is_connect_error(status) => {
            NetError::Unreachable(status.message().to_owned())
        }
        _ => NetError::Lost(status.message().to_owned()),
    }
}

/// Whether there was no connection, so that nothing was sent.
fn is_connect_error(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}
