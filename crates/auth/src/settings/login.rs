//! [`LoginSettings`]: the lifetimes of tokens and sessions.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

/// The settings for clients that log in with a name and a password.
#[derive(Clone, Debug, Deserialize)]
#[serde(
    rename_all = "kebab-case",
    deny_unknown_fields,
    expecting = "a table with `access-ttl` and `refresh-ttl`"
)]
pub(crate) struct LoginSettings {
    /// The lifetime of access tokens.
    #[serde(default = "access_ttl", deserialize_with = "duration")]
    pub(crate) access_ttl: Duration,
    /// How long a session lasts if its tokens are not refreshed.
    #[serde(default = "refresh_ttl", deserialize_with = "duration")]
    pub(crate) refresh_ttl: Duration,
}

fn access_ttl() -> Duration {
    Duration::from_secs(15 * 60)
}

fn refresh_ttl() -> Duration {
    Duration::from_secs(7 * 24 * 60 * 60)
}

fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    let expected = "a duration of at least 1s, such as 15m";
    catena_util::de::duration(from, Duration::from_secs(1), expected)
}
