//! [`LimitSettings`]: a rate limit.

use std::{fmt, num::NonZeroU32, time::Duration};

use catena_middleware::client_address::Network;
use catena_util::de::{invalid, value};
use http::HeaderName;
use serde::{
    Deserialize, Deserializer,
    de::{self, MapAccess, Visitor, value::MapAccessDeserializer},
};

use crate::parsed::networks;

/// The shortest period of a rate.
const PERIOD_MIN: Duration = Duration::from_millis(1);

/// The longest period of a rate. A gateway does not remember requests after a restart, so longer
/// periods would be unreliable.
const PERIOD_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The default burst is the number of requests per period divided by this. The burst is small, so
/// that a client also keeps to the rate within a few seconds.
const BURST_DIVISOR: u32 = 10;

/// The smallest default burst. Web pages send some requests at once.
const BURST_MIN: u32 = 5;

/// What is expected for a rate.
const RATE: &str = "a rate such as 100/s, 20/m or 1000/24h";

/// A rate limit: `100/s`, or a table with more settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LimitSettings {
    pub(crate) rate: Rate,
    /// How many requests are allowed at once.
    pub(crate) burst: NonZeroU32,
    pub(crate) by: LimitBy,
    /// Whether it applies to all gateways together.
    pub(crate) is_shared: bool,
    /// Unless it is empty, the limit is only for tokens with one of these scopes.
    pub(crate) scopes: Vec<String>,
    /// The clients that are not counted.
    pub(crate) exempt: Vec<Network>,
}

/// Requests per period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    count: NonZeroU32,
    period: Duration,
}

/// Which requests are counted together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LimitBy {
    /// Requests from one address.
    #[default]
    Address,
    /// Requests with tokens of one user.
    User,
    /// Requests with the same value of a header, such as an API key.
    Header(#[serde(deserialize_with = "header_name")] HeaderName),
    /// All requests of the policy.
    Route,
}

impl fmt::Display for LimitBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Address => "address",
            Self::User => "user",
            Self::Header(name) => name.as_str(),
            Self::Route => "route",
        })
    }
}

impl LimitSettings {
    /// Whether requests that keep to this limit keep to the rate of the other one too.
    pub(super) fn implies(&self, other: &Self) -> bool {
        (&self.by, &self.scopes) == (&other.by, &other.scopes)
            && self
                .exempt
                .iter()
                .all(|network| other.exempt.contains(network))
            && self.rate.interval() >= other.rate.interval()
    }
}

impl Rate {
    fn parse(text: &str) -> Option<Self> {
        let (count, period) = catena_text::rate(text).ok()?;
        let count = NonZeroU32::new(count.try_into().ok()?)?;
        (PERIOD_MIN..=PERIOD_MAX)
            .contains(&period)
            .then_some(Self { count, period })
    }

    /// How many requests are allowed at once, unless the settings have another number.
    fn default_burst(self) -> NonZeroU32 {
        let burst = (self.count.get() / BURST_DIVISOR).max(BURST_MIN);
        NonZeroU32::new(burst).map_or(self.count, |burst| burst.min(self.count))
    }

    /// The time between two requests at this rate.
    pub(crate) fn interval(self) -> Duration {
        self.period / self.count.get()
    }
}

impl<'de> Deserialize<'de> for Rate {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text: String = value(from, RATE)?;
        Self::parse(&text).ok_or_else(|| invalid(RATE))
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.period.as_millis() {
            1000 => write!(f, "{}/s", self.count),
            60_000 => write!(f, "{}/m", self.count),
            3_600_000 => write!(f, "{}/h", self.count),
            millis if millis.is_multiple_of(3_600_000) => {
                write!(f, "{}/{}h", self.count, millis / 3_600_000)
            }
            _ => write!(f, "{}/{:?}", self.count, self.period),
        }
    }
}

/// The form with all settings.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    /// The number of requests in a period of up to 24 hours.
    ///
    /// Default: required
    ///
    /// Example: `{ rate: 1000/h }`
    // With this attribute, serde reports the key as missing. Without it, `Rate` would get no value.
    #[serde(deserialize_with = "Rate::deserialize")]
    rate: Rate,
    /// How many requests are allowed at once.
    ///
    /// Default: a tenth of the number in `rate`, but at least 5, and at most that number
    ///
    /// Example: `{ rate: 100/s, burst: 50 }`
    #[serde(default, deserialize_with = "burst")]
    burst: Option<NonZeroU32>,
    /// Which requests are counted together: those of one `address`, of one `user`, with one value of a
    /// header, or all of the `route`.
    ///
    /// Default: `address`
    ///
    /// Example: `{ rate: 100/s, by: { header: x-api-key } }`
    #[serde(default)]
    by: LimitBy,
    /// Whether all gateways count together.
    ///
    /// Default: `false`
    ///
    /// Example: `{ rate: 100/s, shared: true }`
    #[serde(default)]
    shared: bool,
    /// The limit is only for tokens with one of these scopes. For them, it replaces the limits without
    /// `scopes`.
    ///
    /// Default: all clients
    ///
    /// Example: `{ rate: 1000/s, by: user, scopes: [partner] }`
    #[serde(default, deserialize_with = "scopes")]
    scopes: Vec<String>,
    /// The IP addresses and networks that are not counted.
    ///
    /// Default: none
    ///
    /// Example: `{ rate: 100/s, exempt: [10.0.0.0/8] }`
    #[serde(default, deserialize_with = "networks")]
    exempt: Vec<Network>,
}

impl LimitSettings {
    fn new(fields: Fields) -> Option<Self> {
        let rate = fields.rate;
        let burst = fields.burst.unwrap_or(rate.default_burst());
        (burst <= rate.count).then_some(Self {
            rate,
            burst,
            by: fields.by,
            is_shared: fields.shared,
            scopes: fields.scopes,
            exempt: fields.exempt,
        })
    }

    /// The name under which gateways exchange the demand for this limit. Unlike the name for
    /// metrics, it distinguishes limits that differ only in their burst.
    pub(crate) fn shared_name(&self) -> String {
        match self.burst == self.rate.default_burst() {
            true => self.to_string(),
            false => format!("{self}, burst {}", self.burst),
        }
    }
}

impl<'de> Deserialize<'de> for LimitSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(LimitVisitor)
    }
}

struct LimitVisitor;

impl<'de> Visitor<'de> for LimitVisitor {
    type Value = LimitSettings;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{RATE}, or a table with a `rate`")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<LimitSettings, E> {
        let fields = |rate| Fields {
            rate,
            burst: None,
            by: LimitBy::default(),
            shared: false,
            scopes: Vec::new(),
            exempt: Vec::new(),
        };
        let limit = Rate::parse(text).and_then(|rate| LimitSettings::new(fields(rate)));
        limit.ok_or_else(|| invalid(RATE))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<LimitSettings, A::Error> {
        let fields = Fields::deserialize(MapAccessDeserializer::new(map))?;
        LimitSettings::new(fields).ok_or_else(|| {
            invalid(
                "a `burst` of at most the number in `rate`; \
                 for a larger burst, write 100/s as 6000/m",
            )
        })
    }
}

/// The name for metrics: `100/s by address`.
impl fmt::Display for LimitSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}", self.rate, self.by)?;
        match self.scopes.is_empty() {
            true => Ok(()),
            false => write!(f, " for {}", self.scopes.join(" or ")),
        }
    }
}

fn burst<'de, D: Deserializer<'de>>(from: D) -> Result<Option<NonZeroU32>, D::Error> {
    value(from, "a number of requests above 0")
}

fn scopes<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let expected = "a list of single words, such as [gold, partner]";
    let mut scopes: Vec<String> = value(from, expected)?;
    if scopes.is_empty()
        || scopes
            .iter()
            .any(|scope| scope.is_empty() || scope.contains([' ', ',']))
    {
        return Err(invalid(expected));
    }
    scopes.sort();
    Ok(scopes)
}

fn header_name<'de, D: Deserializer<'de>>(from: D) -> Result<HeaderName, D::Error> {
    let expected = "the name of a header, as in { header: x-api-key }";
    let text: String = value(from, expected)?;
    let name = catena_text::trim(&text).parse::<HeaderName>();
    name.map_err(|_invalid| invalid(expected))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(value: Value) -> Result<LimitSettings, String> {
        serde_json::from_value(value).map_err(|error| error.to_string())
    }

    #[test]
    fn rates_have_a_short_form() {
        for (text, interval_ms, burst, name) in [
            ("100/s", 10, 10, "100/s by address"),
            ("20/m", 3000, 5, "20/m by address"),
            (" 3 / h ", 1_200_000, 3, "3/h by address"),
            ("1_000/10s", 10, 100, "1000/10s by address"),
            ("864/24h", 100_000, 86, "864/24h by address"),
        ] {
            let limit = parse(json!(text)).unwrap();
            assert_eq!(limit.rate.interval().as_millis(), interval_ms, "{text}");
            assert_eq!(limit.burst.get(), burst, "{text}");
            assert_eq!(limit.to_string(), name);
            assert_eq!(parse(json!({ "rate": text })), Ok(limit));
        }
    }

    #[test]
    fn a_table_sets_burst_and_client() {
        let limit = parse(json!({"rate": "100/s", "burst": 50, "by": "user"})).unwrap();
        assert_eq!((limit.burst.get(), limit.by), (50, LimitBy::User));
        let limit = parse(json!({"rate": "100/s", "by": {"header": "X-API-Key"}})).unwrap();
        assert_eq!(limit.to_string(), "100/s by x-api-key");
    }

    #[test]
    fn shared_limits_with_another_burst_have_another_name() {
        for (burst, name) in [(10, "100/s by address"), (50, "100/s by address, burst 50")] {
            let limit = parse(json!({"rate": "100/s", "burst": burst})).unwrap();
            assert_eq!(limit.shared_name(), name);
        }
    }

    #[test]
    fn errors_say_what_is_expected_but_not_the_value() {
        for (value, expected) in [
            (json!("hunter2"), RATE),
            (json!("0/s"), RATE),
            (json!("1/0s"), RATE),
            (json!("1/25h"), RATE),
            (json!(100), "or a table with a `rate`"),
            (json!({"burst": 1}), "rate"),
            (json!({"rate": 100}), RATE),
            (json!({"rate": "1/s", "burst": 0}), "a number of requests"),
            (json!({"rate": "1/s", "burst": 2}), "a `burst` of at most"),
            (json!({"rate": "1/s", "by": {"header": "a b"}}), "x-api-key"),
        ] {
            let error = parse(value).unwrap_err();
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
