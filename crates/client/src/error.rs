//! The crate's errors, by what the caller can do about them.

use std::error::Error as StdError;

use catena_api::errors::{self, ApiError};
use tonic::{Code, Status};

/// A result with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request failed, or why a watch or a lease ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The store returned an error. Its text is that of etcd, see [`catena_api::errors`].
    #[error("{text}")]
    Answer {
        /// The gRPC code.
        code: Code,
        /// The error message.
        text: String,
    },
    /// The request was not sent, so it had no effect. The text says why, and names the endpoint if
    /// the connection could not be opened.
    #[error("{0}")]
    Unreachable(String),
    /// The connection broke before the response arrived. The request may have been executed, or may
    /// still be.
    #[error("connection lost before the response: {0}")]
    Lost(String),
    /// No response arrived in time. The request may have been executed, or may still be.
    #[error("context deadline exceeded")]
    Deadline,
    /// The revision from which the watch should continue has been compacted. Read the keys again
    /// and watch from the revision of that read.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted {
        /// The revision up to which the store is compacted. 0 if unknown.
        revision: i64,
    },
    /// The endpoints now belong to another cluster, in which the revisions seen so far have no
    /// meaning.
    #[error("the endpoints belong to another cluster: its id was {before:x} and is now {now:x}")]
    OtherCluster {
        /// The id of the cluster that was watched.
        before: u64,
        /// The id of the cluster that responds now.
        now: u64,
    },
    /// The lease expired or was revoked, and its keys are deleted.
    #[error("lease {0:x} is lost")]
    LeaseLost(i64),
    /// The watch or lease was closed on this side.
    #[error("closed")]
    Closed,
    /// The endpoint is invalid.
    #[error("invalid endpoint {endpoint:?}: {reason}")]
    BadEndpoint {
        /// The endpoint as given.
        endpoint: String,
        /// Why it is invalid.
        reason: String,
    },
}

impl Error {
    /// The gRPC code with which a service should report this error.
    pub fn code(&self) -> Code {
        match self {
            Self::Answer { code, .. } => *code,
            Self::Unreachable(_) | Self::Lost(_) => Code::Unavailable,
            Self::Deadline => Code::DeadlineExceeded,
            Self::Compacted { .. } => Code::OutOfRange,
            Self::LeaseLost(_) => Code::NotFound,
            Self::OtherCluster { .. } => Code::FailedPrecondition,
            Self::Closed => Code::Cancelled,
            Self::BadEndpoint { .. } => Code::InvalidArgument,
        }
    }

    /// Whether a write that failed with this error may have been executed, or may still be. If
    /// `false`, it had no effect and will have none.
    pub fn is_unknown_outcome(&self) -> bool {
        match self {
            Self::Lost(_) | Self::Deadline => true,
            Self::Answer { code, .. } => match code {
                Code::Unavailable => !self.is(errors::NO_LEADER),
                Code::DeadlineExceeded | Code::Cancelled | Code::Internal => true,
                // etcd returns some of its own errors with the code `Unknown`. Those are known to
                // have no effect.
                Code::Unknown => !errors::ALL.iter().any(|error| self.is(*error)),
                _ => false,
            },
            Self::Unreachable(_)
            | Self::Compacted { .. }
            | Self::OtherCluster { .. }
            | Self::LeaseLost(_)
            | Self::Closed
            | Self::BadEndpoint { .. } => false,
        }
    }

    /// Whether the same request may succeed later or at another member.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Lost(_) | Self::Deadline => true,
            Self::Answer { code, .. } => {
                matches!(code, Code::Unavailable | Code::DeadlineExceeded)
                    || [
                        errors::TOO_MANY_REQUESTS,
                        errors::NOT_SUPPORTED_FOR_LEARNER,
                        errors::PROPOSAL_DROPPED,
                        errors::NOT_PRIMARY_LESSOR,
                    ]
                    .iter()
                    .any(|error| self.is(*error))
            }
            Self::Compacted { .. }
            | Self::OtherCluster { .. }
            | Self::LeaseLost(_)
            | Self::Closed
            | Self::BadEndpoint { .. } => false,
        }
    }

    /// Whether this is the given API error. Only the text is compared, because the codes differ
    /// between versions of etcd.
    pub fn is(&self, error: ApiError) -> bool {
        matches!(self, Self::Answer { text, .. } if text == error.text)
    }

    /// Whether the store has exceeded its quota.
    pub fn is_no_space(&self) -> bool {
        self.is(errors::NO_SPACE)
    }

    /// Whether the requested revision has been compacted.
    pub fn is_compacted(&self) -> bool {
        matches!(self, Self::Compacted { .. }) || self.is(errors::COMPACTED)
    }

    /// Whether the requested revision is later than the store's latest one. If the store once had
    /// the requested revision, it has lost data.
    pub fn is_future_revision(&self) -> bool {
        self.is(errors::FUTURE_REVISION)
    }

    /// Whether the lease does not exist, or no longer exists.
    pub fn is_lease_not_found(&self) -> bool {
        matches!(self, Self::LeaseLost(_)) || self.is(errors::LEASE_NOT_FOUND)
    }

    /// Parses the text with which etcd explains why it cancelled a watch: `rpc error: code =
    /// NotFound desc = …`, or only the description.
    pub fn from_cancel_reason(reason: &str) -> Self {
        let wrapped = reason
            .strip_prefix("rpc error: code = ")
            .and_then(|rest| rest.split_once(" desc = "));
        let text = wrapped.map_or(reason, |(_, text)| text);
        if text == errors::COMPACTED.text {
            return Self::Compacted { revision: 0 };
        }

        let known = errors::ALL.iter().find(|error| error.text == text);
        Self::Answer {
            code: known
                .map(|error| error.code)
                .or_else(|| wrapped.and_then(|(code, _)| code_by_name(code)))
                .unwrap_or(Code::Unknown),
            text: text.to_owned(),
        }
    }
}

fn code_by_name(name: &str) -> Option<Code> {
    // All other names are the same in Go and in [`Code`].
    let name = if name == "Canceled" {
        "Cancelled"
    } else {
        name
    };
    (1..=16)
        .map(Code::from_i32)
        .find(|code| format!("{code:?}") == name)
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Self::Answer {
            code: error.code,
            text: error.text.to_owned(),
        }
    }
}

/// A status sent by the server has no source. One created by the client has the cause as its
/// source. The text of [`Error::Lost`] is that of the root cause.
impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let mut source = StdError::source(&status);
        if source.is_none() {
            return Self::Answer {
                code: status.code(),
                text: status.message().to_owned(),
            };
        }

        let mut text = status.message().to_owned();
        while let Some(cause) = source {
            if cause.is::<tonic::TimeoutExpired>() {
                return Self::Deadline;
            }

            // hyper reports a request as cancelled if it was still queued when the connection
            // closed.
            let queued = cause
                .downcast_ref::<hyper::Error>()
                .is_some_and(hyper::Error::is_canceled);
            if queued {
                let text = "connection closed before the request was sent";
                return Self::Unreachable(text.to_owned());
            }
            if cause.is::<tonic::ConnectError>() {
                return Self::Unreachable(cause.to_string());
            }

            text = cause.to_string();
            source = cause.source();
        }

        // HTTP/2 reads a TLS alert as the header of a huge frame.
        if text.ends_with("frame with invalid size") {
            text.push_str("; if this port uses TLS, connect with https:// and its CA certificate");
        }
        Self::Lost(text)
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        Status::new(error.code(), error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(code: Code, text: &str) -> Error {
        Error::from(Status::new(code, text))
    }

    #[test]
    fn outcome_is_known_only_without_effect() {
        let unknown = [
            answer(Code::Unavailable, errors::TIMEOUT.text),
            answer(Code::Unavailable, "transport is closing"),
            answer(Code::DeadlineExceeded, "context deadline exceeded"),
            answer(Code::Unknown, "something else"),
            Error::Lost(String::new()),
            Error::Deadline,
        ];

        let definite = [
            answer(Code::Unavailable, errors::NO_LEADER.text),
            answer(Code::InvalidArgument, errors::EMPTY_KEY.text),
            answer(Code::Unknown, errors::TOO_MANY_REQUESTS.text),
            answer(Code::ResourceExhausted, errors::NO_SPACE.text),
            Error::Unreachable(String::new()),
            Error::Closed,
        ];

        for error in unknown {
            assert!(error.is_unknown_outcome(), "{error:?}");
        }
        for error in definite {
            assert!(!error.is_unknown_outcome(), "{error:?}");
        }
    }

    #[test]
    fn cancel_reason_is_parsed_with_and_without_code() {
        let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
        let compacted = errors::COMPACTED.text;
        let duplicate = errors::WATCH_DUPLICATE_ID.text;
        assert_eq!(
            Error::from_cancel_reason(denied),
            answer(Code::PermissionDenied, "etcdserver: permission denied")
        );
        assert_eq!(
            Error::from_cancel_reason("rpc error: code = Canceled desc = x"),
            answer(Code::Cancelled, "x")
        );
        assert_eq!(
            Error::from_cancel_reason(compacted),
            Error::Compacted { revision: 0 }
        );
        assert_eq!(
            Error::from_cancel_reason(duplicate),
            answer(Code::Unknown, duplicate)
        );
    }

    #[test]
    fn status_round_trip_keeps_code_and_text() {
        let error = Error::from(errors::LEASE_NOT_FOUND);
        assert_eq!(Error::from(Status::from(error.clone())), error);
        assert!(error.is_lease_not_found());
        assert!(Error::from(errors::FUTURE_REVISION).is_future_revision());
        assert!(!error.is_future_revision());
    }
}
