//! [`OpenLimitSettings`]: a limit of the responses that are open at the same time.

use std::{fmt, num::NonZeroU32};

use catena_util::de::value;
use serde::{Deserialize, Deserializer};

use super::LimitBy;

/// An entry of `open-responses`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "a table such as { max: 2, by: user }"
)]
pub(crate) struct OpenLimitSettings {
    /// How many responses can be open at the same time, in one gateway.
    ///
    /// Default: required
    ///
    /// Example: `{ max: 100, by: route }`
    #[serde(deserialize_with = "max")]
    pub(crate) max: NonZeroU32,
    /// Which responses are counted together: those of one `address`, of one `user`, with one value of a
    /// request's header, or all of the `route`.
    ///
    /// Default: required
    ///
    /// Example: `{ max: 2, by: { header: x-api-key } }`
    pub(crate) by: LimitBy,
}

impl OpenLimitSettings {
    /// Whether requests that keep to this limit keep to the other one too.
    pub(super) fn implies(&self, other: &Self) -> bool {
        self.by == other.by && self.max <= other.max
    }
}

/// `2 by user`.
impl fmt::Display for OpenLimitSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}", self.max, self.by)
    }
}

fn max<'de, D: Deserializer<'de>>(from: D) -> Result<NonZeroU32, D::Error> {
    value(from, "a number of responses above 0")
}
