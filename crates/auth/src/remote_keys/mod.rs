//! The keys that an issuer publishes at a URL (JWKS).

mod refresh;

#[cfg(test)]
pub(crate) use refresh::PublishedKeys;
pub(crate) use refresh::RemoteKeys;
