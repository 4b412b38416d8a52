//! Maps the errors of store and raft to the gRPC codes and texts that clients of etcd know.

use catena_api::errors::{self, ApiError};
use catena_raft::{LinearizableReadError, MemberError, MoveError, ProposeError};
use catena_store::{AuthError, Error, Fatal};
use tonic::Status;

/// An error that corresponds to one of etcd's API errors.
pub(crate) trait ToApi {
    /// The corresponding error of etcd's API.
    fn to_api(&self) -> ApiError;
}

impl ToApi for Error {
    fn to_api(&self) -> ApiError {
        match self {
            Error::EmptyKey => errors::EMPTY_KEY,
            Error::KeyNotFound => errors::KEY_NOT_FOUND,
            Error::ValueProvided => errors::VALUE_PROVIDED,
            Error::LeaseProvided => errors::LEASE_PROVIDED,
            Error::TooManyOps => errors::TOO_MANY_OPS,
            Error::DuplicateKey => errors::DUPLICATE_KEY,
            Error::InvalidSortOption => errors::INVALID_SORT_OPTION,
            Error::Compacted => errors::COMPACTED,
            Error::FutureRevision => errors::FUTURE_REVISION,
            Error::LeaseNotFound => errors::LEASE_NOT_FOUND,
            Error::LeaseExists => errors::LEASE_EXISTS,
            Error::LeaseTtlTooLarge => errors::LEASE_TTL_TOO_LARGE,
            Error::NoSpace => errors::NO_SPACE,
            Error::Corrupt => errors::CORRUPT,
            Error::MemberNotFound => errors::MEMBER_NOT_FOUND,
            Error::MemberExists => errors::MEMBER_EXISTS,
            Error::PeerUrlExists => errors::PEER_URL_EXISTS,
            Error::NotLearner => errors::NOT_LEARNER,
            Error::StreamSort => errors::RANGE_STREAM_SORT,
            Error::StreamFilter => errors::RANGE_STREAM_FILTER,
            Error::Auth(error) => error.to_api(),
        }
    }
}

impl ToApi for AuthError {
    fn to_api(&self) -> ApiError {
        match self {
            AuthError::UserEmpty => errors::USER_EMPTY,
            AuthError::RoleEmpty => errors::ROLE_EMPTY,
            AuthError::NameTooLong => ApiError {
                code: tonic::Code::InvalidArgument,
                text: "etcdserver: user or role name is longer than 4096 bytes",
            },
            AuthError::PermissionDenied => errors::PERMISSION_DENIED,
            AuthError::InvalidToken => errors::INVALID_AUTH_TOKEN,
            AuthError::OldRevision => errors::AUTH_OLD_REVISION,
            AuthError::Failed => errors::AUTH_FAILED,
            AuthError::NoPassword => errors::NO_PASSWORD_USER,
            AuthError::NotEnabled => errors::AUTH_NOT_ENABLED,
            AuthError::RootUserMissing => errors::ROOT_USER_MISSING,
            AuthError::RootRoleMissing => errors::ROOT_ROLE_MISSING,
            AuthError::UserExists => errors::USER_EXISTS,
            AuthError::UserNotFound => errors::USER_NOT_FOUND,
            AuthError::RoleExists => errors::ROLE_EXISTS,
            AuthError::RoleNotFound => errors::ROLE_NOT_FOUND,
            AuthError::RoleNotGranted => errors::ROLE_NOT_GRANTED,
            AuthError::PermissionNotGranted => errors::PERMISSION_NOT_GRANTED,
            AuthError::InvalidManagement => errors::INVALID_AUTH_MANAGEMENT,
        }
    }
}

impl ToApi for ProposeError {
    fn to_api(&self) -> ApiError {
        match self {
            ProposeError::TooManyRequests => errors::TOO_MANY_REQUESTS,
            ProposeError::NotCapable => errors::NOT_CAPABLE,
            ProposeError::TooLarge => errors::REQUEST_TOO_LARGE,
            ProposeError::NoLeader => errors::NO_LEADER,
            ProposeError::NotLeader => errors::NOT_LEADER,
            ProposeError::Deadline => errors::DEADLINE_EXCEEDED,
            ProposeError::Timeout => errors::TIMEOUT,
            ProposeError::TimeoutLeaderFailure => errors::TIMEOUT_LEADER_FAILURE,
            ProposeError::TimeoutConnectionLost => errors::TIMEOUT_CONNECTION_LOST,
            ProposeError::Stopped => errors::STOPPED,
        }
    }
}

impl ToApi for LinearizableReadError {
    fn to_api(&self) -> ApiError {
        match self {
            LinearizableReadError::Timeout => errors::TIMEOUT,
            LinearizableReadError::NoLeader => errors::NO_LEADER,
            LinearizableReadError::NotLeader => errors::LEADER_CHANGED,
            LinearizableReadError::Stopped => errors::STOPPED,
        }
    }
}

impl ToApi for MemberError {
    fn to_api(&self) -> ApiError {
        match self {
            MemberError::BadUrls => errors::BAD_URLS,
            MemberError::NotEnoughStarted => errors::NOT_ENOUGH_STARTED,
            MemberError::Unhealthy => errors::UNHEALTHY,
            MemberError::NotFound => errors::MEMBER_NOT_FOUND,
            MemberError::Exists => errors::MEMBER_EXISTS,
            MemberError::PeerUrlExists => errors::PEER_URL_EXISTS,
            MemberError::TooManyLearners => errors::TOO_MANY_LEARNERS,
            MemberError::NotLearner => errors::NOT_LEARNER,
            MemberError::LearnerNotReady => errors::LEARNER_NOT_READY,
            MemberError::NoLeader => errors::NO_LEADER,
            MemberError::Timeout => errors::TIMEOUT,
            MemberError::Stopped => errors::STOPPED,
        }
    }
}

impl ToApi for MoveError {
    fn to_api(&self) -> ApiError {
        match self {
            MoveError::NotLeader => errors::NOT_LEADER,
            MoveError::BadTransferee => errors::BAD_TRANSFEREE,
            MoveError::Timeout => errors::TIMEOUT_LEADER_TRANSFER,
            MoveError::Stopped => errors::STOPPED,
        }
    }
}

/// Converts an error to a gRPC status.
pub(crate) fn to_status(error: impl ToApi) -> Status {
    error.to_api().into()
}

/// The status for a failed read of the storage engine. It says that this member has stopped, so
/// that the client tries another member. The cause is logged. The next write fails on the same
/// engine and stops the member.
pub(crate) fn engine_error_status(fatal: &Fatal) -> Status {
    tracing::error!(error = %fatal, "storage engine failed to read");
    errors::STOPPED.into()
}
