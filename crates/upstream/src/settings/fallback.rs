//! The settings for cached responses that replace failed calls.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

use super::{duration, word_or_table::WordOrTable};

/// The most memory that can be set for a method. A larger number is probably a mistake in the unit.
const BYTES_MAX: u32 = 1 << 30;

/// Which responses are cached to replace failed calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FallbackSettings {
    /// Older responses are not used. If it is 0, there is no fallback.
    pub(crate) age_max: Duration,
    /// The memory for the responses of each method.
    pub(crate) bytes_max: u32,
}

/// The long form of the settings.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct FallbackTable {
    #[serde(deserialize_with = "duration")]
    max_age: Option<Duration>,
    #[serde(deserialize_with = "bytes")]
    max_bytes: Option<u32>,
}

impl From<FallbackTable> for FallbackSettings {
    fn from(table: FallbackTable) -> Self {
        Self {
            age_max: table.max_age.unwrap_or(Duration::from_secs(60)),
            // Enough for thousands of typical responses.
            bytes_max: table.max_bytes.unwrap_or(16 << 20),
        }
    }
}

impl WordOrTable for FallbackSettings {
    const EXPECTED: &'static str = "a duration such as 60s, 0s for none, or a table";

    type Table = FallbackTable;

    fn from_word(word: &str) -> Option<Self> {
        let settings = Self::from(FallbackTable::default());
        Some(Self {
            age_max: catena_text::duration(word).ok()?,
            ..settings
        })
    }
}

fn bytes<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    let parse = |text: &str| {
        let size = u32::try_from(catena_text::bytes(text).ok()?).ok();
        size.filter(|size| (1..=BYTES_MAX).contains(size))
    };
    catena_util::de::quantity(from, parse, "a number of bytes up to 1073741824")
}
