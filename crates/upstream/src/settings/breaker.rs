//! The settings of a circuit breaker.

use std::time::Duration;

use catena_util::de::quantity;
use serde::{Deserialize, Deserializer};

use super::{duration, integer, word_or_table::WordOrTable};

/// The settings of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct BreakerSettings {
    pub(crate) kind: BreakerKind,
    /// The time over which calls are counted.
    pub(crate) window: Duration,
    /// With fewer calls in the window, the share of failures is ignored.
    pub(crate) calls_min: u32,
    /// Calls are refused when this share of them has failed.
    pub(crate) failure_ratio: f64,
}

/// The kind of a circuit breaker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum BreakerKind {
    /// Refuses a share of the calls that depends on the share of failures.
    #[default]
    Sre,
    /// Refuses all calls for some time.
    Classic,
    /// Refuses nothing.
    Off,
}

/// The long form of the settings.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct BreakerTable {
    kind: BreakerKind,
    #[serde(deserialize_with = "duration")]
    window: Option<Duration>,
    #[serde(deserialize_with = "calls_min")]
    min_calls: Option<u32>,
    #[serde(deserialize_with = "ratio")]
    failure_ratio: Option<f64>,
}

impl Default for BreakerSettings {
    fn default() -> Self {
        BreakerTable::default().into()
    }
}

impl From<BreakerTable> for BreakerSettings {
    fn from(table: BreakerTable) -> Self {
        let window = match table.kind {
            BreakerKind::Sre | BreakerKind::Off => Duration::from_secs(3),
            BreakerKind::Classic => Duration::from_secs(10),
        };
        Self {
            kind: table.kind,
            window: table.window.unwrap_or(window),
            calls_min: table.min_calls.unwrap_or(20),
            failure_ratio: table.failure_ratio.unwrap_or(0.5),
        }
    }
}

impl WordOrTable for BreakerSettings {
    const EXPECTED: &'static str = "sre, classic, off or a table";

    type Table = BreakerTable;

    fn from_word(word: &str) -> Option<Self> {
        let kind = match word {
            "sre" => BreakerKind::Sre,
            "classic" => BreakerKind::Classic,
            "off" => BreakerKind::Off,
            _ => return None,
        };
        let table = BreakerTable {
            kind,
            ..BreakerTable::default()
        };
        Some(table.into())
    }
}

fn calls_min<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    integer(from, 1..=u32::MAX, "a number of calls above 0")
}

fn ratio<'de, D: Deserializer<'de>>(from: D) -> Result<Option<f64>, D::Error> {
    let is_valid = |ratio: &f64| *ratio > 0.0 && *ratio < 1.0;
    let parse = |text: &str| catena_text::share(text).ok().filter(is_valid);
    quantity(from, parse, "a ratio between 0 and 1, such as 0.5 or 50%")
}
