//! The text form of a sealed value, and how to recognise it.

use base64::{Engine, prelude::BASE64_STANDARD};
use ring::aead::NONCE_LEN;

use super::SealError;
use crate::documents::check_name;

/// The start of sealed values in all formats.
pub(crate) const PREFIX: &str = "enc:v";

/// The start of sealed values in the format that this release supports.
pub(super) const FORMAT: &str = "enc:v1:";

/// Replaces the secret in output.
pub(super) const MASK: &str = "***";

/// Size of the authentication tag after the ciphertext.
const TAG_BYTES: usize = 16;

/// A sealed value that was parsed but not decrypted.
pub(super) struct Envelope<'a> {
    pub(super) id: &'a str,
    /// Nonce, ciphertext, tag.
    pub(super) content: Vec<u8>,
}

impl<'a> Envelope<'a> {
    /// Parses a string; `None` if it is not a sealed value.
    pub(super) fn parse(text: &'a str) -> Option<Result<Self, SealError>> {
        is_sealed(text).then(|| Self::parse_sealed(text.trim()))
    }

    fn parse_sealed(text: &'a str) -> Result<Self, SealError> {
        let Some(rest) = text.strip_prefix(FORMAT) else {
            return Err(SealError::UNSUPPORTED_FORMAT);
        };
        let (id, content) = rest.split_once(':').ok_or(SealError::Damaged)?;
        check_name("key", id).map_err(|_name| SealError::Damaged)?;
        let content = BASE64_STANDARD.decode(content).ok();
        let content = content.filter(|content| content.len() >= NONCE_LEN + TAG_BYTES);
        let content = content.ok_or(SealError::Damaged)?;
        Ok(Self { id, content })
    }
}

/// Whether a string has the start of a sealed value. It may still be damaged.
pub(crate) fn is_sealed(text: &str) -> bool {
    let rest = text.trim_start().strip_prefix(PREFIX);
    rest.is_some_and(|rest| {
        let after_version = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        after_version.len() < rest.len() && after_version.starts_with(':')
    })
}
