//! The keys that an issuer publishes at a URL (JWKS).

mod download;
mod key_set;
mod refresh;
mod source;

#[cfg(test)]
pub(crate) use refresh::PublishedKeys;
pub(crate) use refresh::RemoteKeys;
pub(crate) use source::KeySource;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
