//! [`Outcome`]: whether a request shows that the called method works.

use std::error::Error as StdError;

use catena_middleware::{
    Error,
    protocol::{Protocol, grpc_code, grpc_status},
};
use catena_registry::{
    balance::Class,
    channel::{self, HandlerError},
};
use http::{HeaderMap, Response, StatusCode};
use tonic::{Code, Status, body::Body};

/// The header, or the metadata of a gRPC error, with which a service blames one of its shards.
const SHARD: &str = "catena-shard";

/// Whether a request shows that the called method works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The method works. That includes errors that the caller has caused.
    Success,
    Failure,
    /// `RESOURCE_EXHAUSTED`. One client can cause it, with its quota or a large message, so it opens
    /// only a breaker that a document has set.
    Exhausted,
    /// The deadline has passed.
    Timeout,
    /// The request shows nothing, for example because the caller has cancelled it.
    Unknown,
}

impl Outcome {
    /// The outcome according to the head of a response. `None` if a gRPC response continues: its
    /// status is in the trailers.
    pub(super) fn of_head(protocol: Protocol, response: &Response<Body>) -> Option<Self> {
        match (protocol, response.status()) {
            (Protocol::Grpc, StatusCode::OK) => {
                grpc_code(response.headers()).map(|_| Self::of_trailers(response.headers()))
            }
            (_, status) => Some(match status.as_u16() {
                500.. if response.headers().contains_key(SHARD) => Self::Unknown,
                500 | 502 | 503 => Self::Failure,
                504 => Self::Timeout,
                _ => Self::Success,
            }),
        }
    }

    /// The outcome according to the trailers of a gRPC response.
    pub(super) fn of_trailers(trailers: &HeaderMap) -> Self {
        let is_of_shard = |status: Status| Error::from(status).metadata().contains_key(SHARD);
        match grpc_code(trailers).map_or(Self::Failure, Self::of_code) {
            Self::Failure | Self::Exhausted if HandlerError::of(trailers).is_some() => {
                Self::Success
            }
            // The method may work for the users of all other shards.
            Self::Failure | Self::Timeout if grpc_status(trailers).is_some_and(is_of_shard) => {
                Self::Unknown
            }
            outcome => outcome,
        }
    }

    pub(super) fn of_code(code: Code) -> Self {
        match Class::of_grpc(code as i32) {
            _ if code == Code::ResourceExhausted => Self::Exhausted,
            Class::Failure | Class::Unreachable if code == Code::DeadlineExceeded => Self::Timeout,
            Class::Failure | Class::Unreachable => Self::Failure,
            Class::Success => Self::Success,
            Class::Canceled => Self::Unknown,
        }
    }

    /// The outcome of a request without a response.
    pub(super) fn of_error(error: &Error) -> Self {
        match channel_error(error) {
            // No instance was called: none is registered, or all are excluded. This shows nothing
            // about the method, and a new instance must get calls at once.
            Some(channel::Error::NoInstance { last: None, .. }) => Self::Unknown,
            Some(channel::Error::Deadline) => Self::Timeout,
            Some(
                channel::Error::NoInstance { last: Some(_), .. }
                | channel::Error::Unreachable { .. }
                | channel::Error::Refused { .. }
                | channel::Error::Lost { .. }
                | channel::Error::InvalidResponse { .. },
            )
            | None => Self::Failure,
        }
    }
}

/// Returns `false` if the head of the response shows a failure of the service, a timeout, or gRPC's
/// `CANCELLED`. Returns `true` otherwise, also for errors such as status 404.
pub(super) fn is_not_failure(protocol: Protocol, response: &Response<Body>) -> bool {
    let outcome = Outcome::of_head(protocol, response);
    matches!(outcome, None | Some(Outcome::Success))
}

/// Finds a [`channel::Error`] among the sources of an error.
pub(super) fn channel_error(error: &Error) -> Option<&channel::Error> {
    let mut cause = StdError::source(error);
    while let Some(error) = cause {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        cause = error.source();
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_of_the_service_are_failures() {
        let of_status = |status| {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::from_u16(status).unwrap();
            Outcome::of_head(Protocol::Http, &response).unwrap()
        };
        let failures = [500, 502, 503].map(of_status);
        assert_eq!(failures, [Outcome::Failure; 3]);
        assert_eq!(of_status(504), Outcome::Timeout);
        let others = [200, 302, 400, 404, 409, 429, 499, 501].map(of_status);
        assert_eq!(others, [Outcome::Success; 8]);
    }

    #[test]
    fn grpc_status_is_in_the_head_or_the_trailers() {
        for (code, outcome) in [
            (0, Outcome::Success),
            (1, Outcome::Unknown),
            (4, Outcome::Timeout),
            (5, Outcome::Success),
            (8, Outcome::Exhausted),
            (13, Outcome::Failure),
            (14, Outcome::Failure),
            (15, Outcome::Failure),
            (16, Outcome::Success),
        ] {
            let mut response = Response::new(Body::empty());
            assert_eq!(Outcome::of_head(Protocol::Grpc, &response), None);
            response.headers_mut().insert("grpc-status", code.into());
            let found = Outcome::of_head(Protocol::Grpc, &response);
            assert_eq!(found, Some(outcome), "{code}");
            assert_eq!(Outcome::of_trailers(response.headers()), outcome);
        }
        assert_eq!(Outcome::of_trailers(&HeaderMap::new()), Outcome::Failure);
    }
}
