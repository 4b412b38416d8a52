//! The errors of this crate.

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why ACME cannot start, or why an order has failed. A failed order is always logged and retried.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The feature `client` is off.
    #[error("this program was built without ACME: install it with the feature acme or full")]
    NoFeature,
    /// The URL of the CA is invalid.
    #[error(transparent)]
    Url(#[from] http::uri::InvalidUri),
    /// The HTTP client cannot be created.
    #[error(transparent)]
    HttpClient(Box<dyn std::error::Error + Send + Sync>),

    /// A request to the store has failed.
    #[error(transparent)]
    Store(#[from] catena_client::Error),
    /// A value in the store is damaged.
    #[error(transparent)]
    Record(#[from] serde_json::Error),
    /// The records of the host have changed during the attempt.
    #[error("another gateway has taken over the order")]
    TakenOver,

    /// A private key cannot be sealed or unsealed.
    #[error(transparent)]
    Seal(#[from] catena_config::Error),
    /// A private key cannot be created or used.
    #[error(transparent)]
    Key(#[from] rcgen::Error),

    /// The CA is unreachable, or has reported a problem.
    #[cfg(feature = "client")]
    #[error(transparent)]
    Ca(#[from] instant_acme::Error),
    /// The CA has not said how to prove control of the host.
    #[error("the order has no authorization")]
    NoAuthorization,
    /// The CA offers only other challenges.
    #[error("the CA does not offer the challenge http-01")]
    NoHttpChallenge,
    /// The order has failed, and the CA gives no reason.
    #[error("the CA has refused the order")]
    Refused,
    /// The next attempt continues the order.
    #[error("the CA has not finished the order in time")]
    Timeout,

    /// The certificate is damaged, or does not match its key.
    #[error(transparent)]
    Unusable(#[from] catena_tls::Unusable),
    /// The validity of the new certificate cannot be read.
    #[error("the certificate has no valid dates")]
    NoDates,
    /// The new certificate would cause the next order at once.
    #[error("the new certificate is near its end: check the clock of this machine")]
    AlreadyDue,
}
