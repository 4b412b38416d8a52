//! [`Policies`]: the table `policies` of the scaler's documents.
//!
//! It is a map, because a list of one document would replace those of all others.

use std::{collections::BTreeMap, time::Duration};

use catena_app::module::{DocumentResult, Reader};
use catena_registry::ServiceName;
use catena_util::de;
use serde::{Deserialize, Deserializer};

use crate::{
    Metric,
    schedule::{Entry, Period},
};

const PATH: &str = "scaler.policies";

/// The most policies, the most instances of a service, and the most periods of a schedule.
const COUNT_MAX: u32 = 1000;

/// Kubernetes allows no longer stabilization window.
const SCALE_DOWN_AFTER_MAX: Duration = Duration::from_secs(3600);

/// How one service is scaled.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Policy {
    /// The name in the registry, which is the key of the policy in its table.
    #[serde(skip)]
    pub service: String,
    /// The fewest instances.
    pub min: u32,
    /// The most instances.
    pub max: u32,
    #[serde(default, deserialize_with = "cores")]
    cpu: Option<f64>,
    #[serde(default, deserialize_with = "per_second")]
    requests_per_second: Option<f64>,
    queue_lag: Option<f64>,
    /// How long fewer instances must have been enough.
    #[serde(default = "five_minutes", deserialize_with = "duration")]
    pub scale_down_after: Duration,
    #[serde(default)]
    schedule: Vec<Entry>,
    #[serde(skip)]
    periods: Vec<Period>,
}

fn five_minutes() -> Duration {
    Duration::from_secs(300)
}

fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    de::duration(deserializer, Duration::ZERO, "a duration such as 5m")
}

fn cores<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    let parse = |text: &str| catena_text::cores(text).ok();
    de::quantity(
        deserializer,
        parse,
        "a number of cores, such as 0.5 or 500m",
    )
}

fn per_second<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    let parse = |text: &str| match catena_text::rate(text) {
        Ok((count, period)) => Some(count as f64 / period.as_secs_f64()),
        Err(_) => (catena_text::trim(text).replace('_', "").parse()).ok(),
    };
    de::quantity(deserializer, parse, "a number, or a rate such as 300/min")
}

impl Policy {
    /// Its metrics, with their targets for one instance.
    pub fn targets(&self) -> impl Iterator<Item = (Metric, f64)> + use<> {
        let targets = [
            (Metric::Cpu, self.cpu),
            (Metric::RequestsPerSecond, self.requests_per_second),
            (Metric::QueueLag, self.queue_lag),
            (Metric::Schedule, (!self.schedule.is_empty()).then_some(1.0)),
        ];
        targets
            .into_iter()
            .filter_map(|(metric, target)| Some((metric, target?)))
    }

    /// The instances that the schedule asks for at a time.
    pub(crate) fn scheduled(&self, now_ms: i64) -> u32 {
        let current = self.periods.iter().filter(|it| it.contains(now_ms));
        current.map(|it| it.min).max().unwrap_or(0)
    }

    /// Checks the values, and parses the schedule.
    fn complete(&mut self) -> Result<(), String> {
        ServiceName::lenient(&self.service).map_err(|error| error.to_string())?;
        if !(1..=self.max).contains(&self.min) || self.max > COUNT_MAX {
            return Err(format!("expected 1 <= min <= max <= {COUNT_MAX}"));
        }

        // Kubernetes counts in thousandths.
        if let Some((metric, _)) = self.targets().find(|it| !(0.001..=1e9).contains(&it.1)) {
            return Err(format!(
                "{}: expected a number from 0.001 to 1e9",
                metric.name()
            ));
        }
        if self.min < self.max && self.targets().next().is_none() {
            return Err("expected cpu, requests-per-second, queue-lag or schedule".to_owned());
        }

        if self.scale_down_after > SCALE_DOWN_AFTER_MAX {
            return Err("scale-down-after: expected at most 1h".to_owned());
        }
        if self.schedule.len() > COUNT_MAX as usize {
            return Err(format!("schedule: expected at most {COUNT_MAX} periods"));
        }

        for (number, entry) in (1..).zip(&self.schedule) {
            let period = Period::new(entry).and_then(|period| match period.min <= self.max {
                true => Ok(period),
                false => Err("its min is above max".to_owned()),
            });
            self.periods.push(
                period.map_err(|problem| format!("period {number} of the schedule: {problem}"))?,
            );
        }
        Ok(())
    }
}

/// The policies of all services.
#[derive(Clone, Debug, Default)]
pub struct Policies(pub Vec<Policy>);

impl Policies {
    /// Reads and checks the table.
    pub fn read(reader: &Reader<'_>) -> DocumentResult<Self> {
        let policies: Option<BTreeMap<String, Policy>> = reader.get(PATH)?;
        Self::new(policies.unwrap_or_default()).map_err(|problem| reader.invalid(PATH, problem))
    }

    /// Checks the entries of the table.
    pub fn new(policies: BTreeMap<String, Policy>) -> Result<Self, String> {
        if policies.len() > COUNT_MAX as usize {
            return Err(format!("expected at most {COUNT_MAX} entries"));
        }

        let complete = |(service, mut policy): (String, Policy)| {
            policy.service.clone_from(&service);
            policy
                .complete()
                .map_err(|problem| format!("{service}: {problem}"))?;
            Ok(policy)
        };
        policies
            .into_iter()
            .map(complete)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(crate) fn of(&self, service: &str) -> Option<&Policy> {
        self.0.iter().find(|policy| policy.service == service)
    }
}
