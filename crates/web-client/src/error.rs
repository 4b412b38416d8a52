//! [`Error`]: why a request failed.

use std::{error::Error as StdError, io, iter};

use catena_tls::{Unusable, handshake_failure};
use http_body_util::LengthLimitError;
use hyper_util::client::legacy;

type BoxError = Box<dyn StdError + Send + Sync>;

/// Why a request failed. The message is the root cause, without the URL, which can contain a secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The system has no usable CA certificates.
    #[error(transparent)]
    Trust(#[from] Unusable),
    /// No connection was opened, so the server has not received the request.
    #[error("{}", root_cause(.0.as_ref()))]
    Connect(BoxError),
    /// The request or its response was invalid or broke off. The server may have acted on it.
    #[error("{}", root_cause(.0.as_ref()))]
    Exchange(BoxError),
    /// The body of the response exceeds [`body_bytes_max`](crate::WebOptions::body_bytes_max).
    #[error("length limit exceeded")]
    TooLarge,
}

impl Error {
    pub(crate) fn of_request(error: legacy::Error) -> Self {
        if error.is_connect() {
            Self::Connect(error.into())
        } else {
            Self::Exchange(error.into())
        }
    }

    pub(crate) fn of_body(error: BoxError) -> Self {
        if error.is::<LengthLimitError>() {
            Self::TooLarge
        } else {
            Self::Exchange(error)
        }
    }
}

/// The last source of an error. The error itself only says in which step the request failed.
fn root_cause(error: &(dyn StdError + 'static)) -> String {
    let sources = iter::successors(Some(error), |error| (*error).source());
    let cause = sources.last().unwrap_or(error);
    // The connector wraps the error of a handshake in a second `io::Error`.
    let wrapped = cause.downcast_ref().and_then(io::Error::get_ref);
    match wrapped.and_then(|wrapped| wrapped.downcast_ref()) {
        Some(handshake) => handshake_failure(handshake, "the server"),
        None => cause.to_string(),
    }
}
