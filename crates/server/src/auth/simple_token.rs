//! Simple tokens: random letters, `.+`, and the time of expiry in seconds since the Unix epoch.
//!
//! In etcd's tokens, the number after the dot is a log index, and etcd waits for that index before
//! it checks a token. The plus sign makes etcd refuse a token at once, so its client logs in again
//! after a move to etcd. All releases of Catena read the number with or without the sign.

use catena_store::TokenId;
use rand::{RngExt, distr::Alphabetic};

use super::token_cache::digest;

/// Number of letters; 256 bits of randomness.
const LETTERS: usize = 45;

/// Creates a token. The runtime's random generator is not used, since it is not secure.
pub(super) fn generate(expires_at: u64) -> (String, TokenId) {
    let letters = rand::rng().sample_iter(Alphabetic).take(LETTERS);
    let token = format!(
        "{}.+{expires_at}",
        letters.map(char::from).collect::<String>()
    );
    let digest = digest(token.as_bytes());
    (token, TokenId { expires_at, digest })
}

/// The id under which the store knows the token, if it was issued.
pub(super) fn id(token: &[u8]) -> Option<TokenId> {
    let (_, expires_at) = str::from_utf8(token).ok()?.split_once('.')?;
    Some(TokenId {
        expires_at: expires_at.parse().ok()?,
        digest: digest(token),
    })
}
