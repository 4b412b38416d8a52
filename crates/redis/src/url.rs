//! [`RedisUrl`]: the URL of a server.

use std::fmt;

use crate::client;

/// The URL of a Redis server. It can be invalid until [`check`](Self::check) has accepted it.
/// `Debug` does not show it, because it can contain a password.
#[derive(Clone, PartialEq, Eq)]
pub struct RedisUrl(String);

/// Why a URL cannot be used. The text does not contain the URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// The program was built without the feature `redis`.
    #[error("this program was built without support for Redis; build it with `--features redis`")]
    NotIncluded,
    /// The URL is malformed, or has another scheme.
    #[error(
        "expected redis://HOST:PORT, or rediss://HOST:PORT for TLS; percent-encode the special \
         characters of a password, such as / as %2F"
    )]
    Invalid,
}

impl RedisUrl {
    /// Checks the form of the URL. Does not connect.
    pub fn check(&self) -> Result<(), UrlError> {
        client::check(self)
    }

    /// The URL with its password.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for RedisUrl {
    fn from(url: String) -> Self {
        Self(url)
    }
}

impl fmt::Debug for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RedisUrl(***)")
    }
}
