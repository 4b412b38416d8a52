//! The settings for calls to other services, as they are written in configuration documents:
//!
//! ```yaml
//! user: { read-only: [Get, List] }
//! inventory: { breaker: classic, concurrency: 64 }
//! shop:
//!   hash-key: { cookie: session }
//!   split: [{ weight: 98 }, { labels: { track: canary }, weight: 2 }]
//! catalog:
//!   fallback: 60s
//!   methods:
//!     GET: { hedge: true }
//!     Import: { breaker: off, retries: 0 }
//! ```
//!
//! Errors name the path of the setting and what is expected. `catena_config` leaves out the value,
//! which can be a secret.

mod balancing;
mod breaker;
mod fallback;
mod method;
mod method_name;
mod plan;
mod service;
#[cfg(test)]
mod tests;
mod word_or_table;

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

use catena_registry::ServiceName;
use serde::{
    Deserialize, Deserializer,
    de::{Error, Unexpected},
};

pub(super) use balancing::Zones;
pub(super) use breaker::{BreakerKind, BreakerSettings};
pub(super) use fallback::FallbackSettings;
pub(super) use method::{IdempotencyLevel, MethodSettings};
pub use plan::{BreakerPlan, CallPlan, MethodPlan};
use service::CheckedService;
pub(super) use service::ServiceSettings;

/// How calls to other services are balanced and protected, by the name of the service. Services
/// without settings have the defaults.
///
/// It is read from configuration: `docs/services/upstreams.md` describes the format.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(transparent)]
pub struct UpstreamSettings {
    #[serde(deserialize_with = "services")]
    services: BTreeMap<String, ServiceSettings>,
}

impl UpstreamSettings {
    /// The settings that are accepted but have no effect, such as a misspelt method. Each has its
    /// path below `upstreams`, and a message that says what to write instead.
    pub fn warnings(&self) -> Vec<(String, String)> {
        let warnings = self.services.iter().flat_map(|(service, settings)| {
            let warnings = settings.warnings();
            warnings.map(move |(path, message)| (format!("{service}.{path}"), message.to_owned()))
        });
        warnings.collect()
    }

    /// The settings of calls to a service, for a proxy.
    #[doc(hidden)]
    pub fn plan(&self, service: &ServiceName) -> CallPlan {
        CallPlan::new(&self.of(service))
    }

    pub(super) fn of(&self, service: &ServiceName) -> ServiceSettings {
        let settings = self.services.get(service.as_str());
        settings.cloned().unwrap_or_default()
    }
}

fn services<'de, D>(from: D) -> Result<BTreeMap<String, ServiceSettings>, D::Error>
where
    D: Deserializer<'de>,
{
    let services = BTreeMap::<String, CheckedService>::deserialize(from)?;
    let invalid = services
        .keys()
        .find(|name| ServiceName::lenient(name).is_err());
    match invalid {
        Some(name) => Err(invalid_text(name, "the names of services as keys")),
        None => Ok(services
            .into_iter()
            .map(|(name, checked)| (name, checked.0))
            .collect()),
    }
}

/// A duration above 0.
fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(from)?;
    let duration = catena_text::duration(&text).ok();
    let duration = duration.filter(|duration| !duration.is_zero());
    let expected = "a duration above 0, such as 3s";
    duration
        .map(Some)
        .ok_or_else(|| invalid_text(&text, expected))
}

/// An integer within limits.
fn integer<'de, D: Deserializer<'de>>(
    from: D,
    limits: RangeInclusive<u32>,
    expected: &'static str,
) -> Result<Option<u32>, D::Error> {
    let number = u32::deserialize(from)?;
    match limits.contains(&number) {
        true => Ok(Some(number)),
        false => Err(Error::invalid_value(
            Unexpected::Unsigned(number.into()),
            &expected,
        )),
    }
}

fn invalid_text<E: Error>(text: &str, expected: &str) -> E {
    E::invalid_value(Unexpected::Str(text), &expected)
}
