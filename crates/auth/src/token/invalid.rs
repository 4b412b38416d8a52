//! [`InvalidToken`]: why a token is refused.

use crate::excerpt::excerpt;

/// Why a token is refused. The text is only logged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidToken {
    #[error("the token is malformed: {0}")]
    Malformed(&'static str),
    #[error("the algorithm {0} is not supported")]
    Algorithm(String),
    #[error("the issuer has no known key that matches the token")]
    UnknownKey,
    #[error("the signature is wrong")]
    Signature,
    #[error("the claim {name} {fault}")]
    Claim { name: String, fault: String },
    #[error("the token has expired, according to the claim exp")]
    Expired,
}

impl InvalidToken {
    /// `fault` continues the sentence that begins with the claim.
    pub(super) fn claim(name: &str, fault: &str) -> Self {
        Self::Claim {
            name: name.to_owned(),
            fault: fault.to_owned(),
        }
    }

    /// A claim has a value that the settings do not have.
    pub(crate) fn not_accepted(name: &str, value: &str) -> Self {
        Self::claim(name, &format!("is not accepted: it is {}", excerpt(value)))
    }
}
