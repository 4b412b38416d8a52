//! Tokens: signing and verifying them.

mod claims;
mod invalid;
mod sign;
mod verify;

pub(crate) use claims::Claims;
pub(crate) use invalid::InvalidToken;
pub(crate) use verify::{LEEWAY_SECS, check_claims, verify};
