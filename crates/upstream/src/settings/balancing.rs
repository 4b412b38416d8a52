//! The settings that select the instance for a call.

use std::collections::BTreeMap;

use catena_registry::balance::{Algorithm, Selector, Split};
use catena_util::de::Weight;
use serde::{
    Deserialize, Deserializer,
    de::{Error, Unexpected},
};

use super::{integer, invalid_text};

/// The most entries of a split. A release has two or three, and every call orders all of them.
const SPLIT_ENTRIES_MAX: usize = 16;

/// Whether a caller prefers the instances in its own zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Zones {
    #[default]
    Prefer,
    Ignore,
}

/// The value of `split`, and its entries. An empty list is no split; it cancels the split of a weaker layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SplitSettings(pub(super) Option<Split>, pub(super) Vec<(Selector, u32)>);

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "a table with `weight`, and with `version` or `labels`"
)]
struct SplitEntry {
    version: Option<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "weight")]
    weight: Weight,
}

impl<'de> Deserialize<'de> for SplitSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let entries = Vec::<SplitEntry>::deserialize(from)?;
        let invalid = |expected: &str| Err(D::Error::invalid_value(Unexpected::Seq, &expected));
        if entries.is_empty() {
            return Ok(Self(None, Vec::new()));
        }
        if entries.len() > SPLIT_ENTRIES_MAX {
            return invalid(&format!("at most {SPLIT_ENTRIES_MAX} entries"));
        }

        let written = Vec::from_iter(entries.iter().map(|entry| entry.weight));
        let weights = Weight::resolve::<D::Error>(&written)?;
        if weights.iter().all(|weight| *weight == 0) {
            return invalid("at least one weight above 0");
        }

        let group = |(entry, weight): (SplitEntry, u32)| {
            let selector = Selector {
                version: entry.version,
                labels: entry.labels,
                ..Selector::default()
            };
            (selector, weight)
        };

        let mut groups: Vec<_> = entries.into_iter().zip(weights).map(group).collect();
        if !groups.iter().any(|(selector, _)| selector.is_empty()) {
            // A split never fails a call that another instance can take.
            groups.push((Selector::default(), 0));
        }
        Ok(Self(Some(Split::new(&groups)), groups))
    }
}

fn weight<'de, D: Deserializer<'de>>(from: D) -> Result<Weight, D::Error> {
    match Weight::deserialize(from)? {
        Weight::Relative(1_000_001..) => {
            Err(catena_util::de::invalid("a weight from 0 to 1000000"))
        }
        weight => Ok(weight),
    }
}

pub(super) fn algorithm<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Algorithm>, D::Error> {
    let text = String::deserialize(from)?;
    let algorithm = text.trim().to_ascii_lowercase().parse();
    algorithm.map(Some).map_err(|_unknown| {
        let names = Algorithm::ALL.map(Algorithm::name).join(", ");
        invalid_text(&text, &format!("one of {names}"))
    })
}

pub(super) fn zones<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Zones>, D::Error> {
    let text = String::deserialize(from)?;
    match text.trim().to_ascii_lowercase().as_str() {
        "prefer" => Ok(Some(Zones::Prefer)),
        "ignore" => Ok(Some(Zones::Ignore)),
        _ => Err(invalid_text(&text, "prefer or ignore")),
    }
}

pub(super) fn subset<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    integer(
        from,
        0..=100_000,
        "a number of instances up to 100000, or 0 for all",
    )
}
