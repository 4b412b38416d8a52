//! ULIDs: identifiers that sort by creation time.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// A ULID: 48 bits of milliseconds since 1970, followed by 80 random bits. As an instance's epoch
/// it identifies the run of the process that registered it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ulid(ulid::Ulid);

impl Ulid {
    /// The epoch of an instance that has not been registered yet.
    pub const NIL: Self = Self(ulid::Ulid::nil());

    /// Creates a new ULID.
    pub fn generate() -> Self {
        Self::from_parts(catena_runtime::unix_millis(), rand::random())
    }

    /// Combines a time and random bits, of which the lower 80 are used.
    pub fn from_parts(unix_ms: u64, random: u128) -> Self {
        Self(ulid::Ulid::from_parts(unix_ms, random))
    }
}

impl fmt::Display for Ulid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Ulid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not a ULID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a ULID")]
pub struct ParseUlidError;

impl FromStr for Ulid {
    type Err = ParseUlidError;

    fn from_str(text: &str) -> Result<Self, ParseUlidError> {
        text.parse().map(Self).map_err(|_invalid| ParseUlidError)
    }
}

impl Serialize for Ulid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Ulid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_round_trips() {
        let known = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
        let ulid: Ulid = known.parse().unwrap();
        assert_eq!(ulid.to_string(), known);
        assert_eq!(ulid.0.timestamp_ms(), 1_469_922_850_259);
        assert_eq!(serde_json::to_value(ulid).unwrap(), known);
        let largest = Ulid::from_parts(u64::MAX, u128::MAX);
        assert_eq!(largest.to_string().parse(), Ok(largest));
        for bad in [
            "",
            "01ARZ3NDEKTSV4RRFFQ69G5FAU",
            "é1ARZ3NDEKTSV4RRFFQ69G5FA",
        ] {
            assert_eq!(bad.parse::<Ulid>(), Err(ParseUlidError), "{bad}");
        }
    }

    #[test]
    fn later_ulids_are_greater() {
        assert!(Ulid::from_parts(1, u128::MAX) < Ulid::from_parts(2, 0));
        assert_ne!(Ulid::generate(), Ulid::generate());
    }
}
