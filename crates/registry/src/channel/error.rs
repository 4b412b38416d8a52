//! Errors of the call itself, as opposed to errors that the service returns.

use std::{error::Error as StdError, sync::Arc};

use tonic::Status;

use crate::balance::NoInstance;

/// Why a call got no response. If a [`Status`] was made by the channel, this error is its source.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// No instance can take the call.
    #[error("service {service}: {why}{}", last_error(last.as_deref()))]
    NoInstance {
        /// The service.
        service: String,
        /// Why the known instances are excluded.
        why: NoInstance,
        /// The error of the last attempt, if there was one.
        last: Option<Arc<Error>>,
    },
    /// No connection to the instance could be made, so it has not received the call.
    #[error("instance {instance} at {address} is unreachable: {reason}")]
    Unreachable {
        /// The instance's id.
        instance: String,
        /// The instance's address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The instance closed the connection or refused the stream without processing the call.
    #[error("instance {instance} at {address} did not process the call: {reason}")]
    Refused {
        /// The instance's id.
        instance: String,
        /// The instance's address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The connection broke before the response was complete. The instance may have processed the
    /// call, or may still do so.
    #[error(
        "connection to instance {instance} at {address} lost before the response was complete: \
         {reason}"
    )]
    Lost {
        /// The instance's id.
        instance: String,
        /// The instance's address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The instance has sent something that is not valid HTTP. It may have processed the call.
    #[error("instance {instance} at {address} has sent an invalid response: {reason}")]
    InvalidResponse {
        /// The instance's id.
        instance: String,
        /// The instance's address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// The deadline has passed. The instance may have processed the call, or may still do so.
    #[error("deadline exceeded")]
    Deadline,
}

fn last_error(error: Option<&Error>) -> String {
    error.map_or_else(String::new, |error| format!("; last error: {error}"))
}

impl Error {
    /// The error's stable identifier, for programs.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NoInstance { .. } => NoInstance::REASON,
            Self::Unreachable { .. } => "INSTANCE_UNREACHABLE",
            Self::Refused { .. } => "INSTANCE_REFUSED",
            Self::Lost { .. } | Self::InvalidResponse { .. } => "INSTANCE_LOST",
            Self::Deadline => "DEADLINE_EXCEEDED",
        }
    }

    /// Whether the call may have had an effect. If `false`, it had none and will have none.
    pub fn is_unknown_outcome(&self) -> bool {
        match self {
            Self::Lost { .. } | Self::InvalidResponse { .. } | Self::Deadline => true,
            Self::NoInstance { .. } | Self::Unreachable { .. } | Self::Refused { .. } => false,
        }
    }

    /// Whether the connection broke before the response began.
    #[doc(hidden)]
    pub fn is_broken_connection(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }

    /// The error behind a status that the channel made. `None` if the service sent the status.
    pub fn of(status: &Status) -> Option<&Self> {
        let mut source = StdError::source(status);
        while let Some(cause) = source {
            if let Some(error) = cause.downcast_ref() {
                return Some(error);
            }
            source = cause.source();
        }
        None
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let mut status = match error {
            Error::Deadline => Self::deadline_exceeded(error.to_string()),
            Error::NoInstance { .. }
            | Error::Unreachable { .. }
            | Error::Refused { .. }
            | Error::Lost { .. }
            | Error::InvalidResponse { .. } => Self::unavailable(error.to_string()),
        };
        status.set_source(Arc::new(error));
        status
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn status_keeps_the_error() {
        let error = Error::NoInstance {
            service: "user".to_owned(),
            why: NoInstance::default(),
            last: Some(Arc::new(Error::Deadline)),
        };
        let status = Status::from(error);
        assert_eq!(status.code(), Code::Unavailable);
        assert_eq!(
            status.message(),
            "service user: NO_INSTANCE: no instances are known; last error: deadline exceeded"
        );

        let error = Error::of(&status).unwrap();
        assert!(error.reason() == "NO_INSTANCE" && !error.is_unknown_outcome());
        assert_eq!(Status::from(Error::Deadline).code(), Code::DeadlineExceeded);
        assert!(Error::of(&Status::unavailable("x")).is_none());
    }
}
