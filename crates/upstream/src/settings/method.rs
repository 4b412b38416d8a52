//! The settings that apply to a method.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

use super::{
    BreakerSettings, FallbackSettings, integer, invalid_text, word_or_table::word_or_table,
};

/// The default number of retries.
const RETRIES: u32 = 2;

/// How calls are protected, for a service or for one of its methods. `None` stands for the setting
/// of the service, or else for the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct ProtectionSettings {
    #[serde(deserialize_with = "word_or_table")]
    pub(super) breaker: Option<BreakerSettings>,
    #[serde(deserialize_with = "retries")]
    pub(super) retries: Option<u32>,
    pub(super) hedge: Option<bool>,
    #[serde(deserialize_with = "timeout")]
    pub(super) timeout: Option<Duration>,
    #[serde(deserialize_with = "word_or_table")]
    pub(super) fallback: Option<FallbackSettings>,
}

/// Whether a call can be repeated, as in protobuf's option `idempotency_level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IdempotencyLevel {
    /// The call may have its effect twice.
    Unknown,
    /// Several calls have the same effect as one.
    Idempotent,
    /// The call changes nothing.
    ReadOnly,
}

/// The settings that apply to a method.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct MethodSettings {
    /// The level from `read-only` or `idempotent`. The HTTP method of a request, or its extension
    /// `Repeatable`, can raise it.
    pub(crate) idempotency: IdempotencyLevel,
    pub(crate) breaker: BreakerSettings,
    /// Whether a document names the breaker.
    pub(crate) has_own_breaker: bool,
    /// The most retries of a call.
    pub(crate) retries: u32,
    /// The longest time of a call, with its retries.
    pub(crate) timeout: Option<Duration>,
    /// Whether slow calls are hedged.
    pub(crate) is_hedged: bool,
    pub(crate) fallback: Option<FallbackSettings>,
}

impl MethodSettings {
    /// `method` takes precedence over `service`.
    pub(super) fn new(
        idempotency: IdempotencyLevel,
        method: ProtectionSettings,
        service: ProtectionSettings,
    ) -> Self {
        let fallback = method.fallback.or(service.fallback);
        Self {
            idempotency,
            has_own_breaker: method.breaker.or(service.breaker).is_some(),
            breaker: method.breaker.or(service.breaker).unwrap_or_default(),
            retries: method.retries.or(service.retries).unwrap_or(RETRIES),
            timeout: method
                .timeout
                .or(service.timeout)
                .filter(|time| !time.is_zero()),
            is_hedged: method.hedge.or(service.hedge).unwrap_or_default(),
            fallback: fallback.filter(|fallback| !fallback.age_max.is_zero()),
        }
    }
}

pub(super) fn retries<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    integer(from, 0..=5, "a number from 0 to 5")
}

/// 0 is no limit, so that a streaming method can be exempt from the limit of its service.
pub(super) fn timeout<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(from)?;
    let expected = "a duration such as 500ms, or 0s for no limit";
    let time = catena_text::duration(&text).map_err(|_| invalid_text(&text, expected));
    time.map(Some)
}
