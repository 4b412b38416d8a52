//! [`Decider`]: the number of instances, by the rules of Kubernetes' HorizontalPodAutoscaler.
//!
//! 1. Each metric recommends `ceil(sum / target)` instances, or no change if the average is within
//!    10 % of the target. The highest recommendation wins.
//! 2. The count falls only to the highest recommendation of the stabilization window.
//! 3. In 15 s, it grows by at most 4 instances or 100 %, whichever is more.
//!
//! For example, two instances with 450 requests per second in all and a target of 100 become five.

use std::{collections::VecDeque, fmt};

use serde::{Deserialize, Serialize};

use crate::Policy;

const TOLERANCE: f64 = 0.1;

const GROWTH_PERIOD_MS: i64 = 15_000;
const GROWTH_STEP: u32 = 4;

/// What a service can be scaled by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// Cores.
    Cpu,
    /// Requests and messages that end in a second.
    RequestsPerSecond,
    /// Messages that wait for the service.
    QueueLag,
    /// The instances that the schedule asks for.
    Schedule,
}

impl Metric {
    /// The key in a policy.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::RequestsPerSecond => "requests-per-second",
            Self::QueueLag => "queue-lag",
            Self::Schedule => "schedule",
        }
    }
}

/// The value of a metric for each instance; `None` if it is missing.
pub type Samples = Vec<Option<f64>>;

/// One metric in a decision.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Input {
    /// What was measured.
    pub metric: Metric,
    /// The average of the instances that have a sample.
    pub average: Option<f64>,
    /// The average that the policy asks for.
    pub target: f64,
    /// The instances that this metric recommends.
    pub recommended: Option<u32>,
}

/// The rule that has determined the count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The highest recommendation.
    Load,
    /// The minimum of the policy.
    Minimum,
    /// The maximum of the policy.
    Maximum,
    /// The limit for growth.
    Growth,
    /// A higher recommendation in the stabilization window.
    Stabilization,
    /// A metric has no samples, so the count does not fall.
    MissingMetric,
}

/// The result of one evaluation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// Milliseconds since 1970.
    pub time_ms: i64,
    /// The instances before it.
    pub from: u32,
    /// The instances after it.
    pub to: u32,
    /// Why `to` has this value.
    pub reason: Reason,
    /// The metrics of the policy.
    pub inputs: Vec<Input>,
}

/// The decisions for one service. It remembers the recent ones, and reads no clock.
#[derive(Default)]
pub struct Decider {
    /// Times and counts, the oldest first. The last one is never removed.
    recommendations: VecDeque<(i64, u32)>,
    increases: VecDeque<(i64, u32)>,
}

impl Decider {
    /// Decides for a service with `current` instances. `samples` is not asked for the schedule.
    pub fn decide(
        &mut self,
        policy: &Policy,
        now_ms: i64,
        current: u32,
        samples: &dyn Fn(Metric) -> Samples,
    ) -> Decision {
        let input = |(metric, target)| match metric {
            Metric::Schedule => Input {
                metric,
                average: None,
                target,
                recommended: Some(policy.scheduled(now_ms)),
            },
            _ => Input::new(metric, target, current, &samples(metric)),
        };

        let inputs: Vec<Input> = policy.targets().map(input).collect();
        let highest = inputs.iter().filter_map(|it| it.recommended).max();
        let mut result = (highest.unwrap_or(0), Reason::Load);
        let at_least = |result: (u32, Reason), count, reason| {
            if count > result.0 {
                (count, reason)
            } else {
                result
            }
        };

        let at_most = |result: (u32, Reason), count, reason| {
            if count < result.0 {
                (count, reason)
            } else {
                result
            }
        };

        result = at_least(result, policy.min, Reason::Minimum);
        if inputs.iter().any(|it| it.recommended.is_none()) {
            result = at_least(result, current, Reason::MissingMetric);
        }

        let recent = self.remember(policy, now_ms, current, result.0);
        result = at_least(result, recent.min(current), Reason::Stabilization);
        result = at_most(
            result,
            self.growth_limit(now_ms, current).max(policy.min),
            Reason::Growth,
        );

        let (to, reason) = at_most(result, policy.max, Reason::Maximum);
        self.increases
            .push_back((now_ms, to.saturating_sub(current)));
        Decision {
            time_ms: now_ms,
            from: current,
            to,
            reason,
            inputs,
        }
    }

    /// Adds a recommendation, and returns the highest in the stabilization window. A new decider
    /// does not know the past, so the current count is its first recommendation.
    fn remember(&mut self, policy: &Policy, now_ms: i64, current: u32, recommended: u32) -> u32 {
        if self.recommendations.is_empty() {
            self.recommendations.push_back((now_ms, current));
        }
        let start_ms = now_ms - policy.scale_down_after.as_millis() as i64;
        self.recommendations.retain(|it| it.0 > start_ms);
        self.recommendations.push_back((now_ms, recommended));
        self.recommendations
            .iter()
            .map(|it| it.1)
            .max()
            .unwrap_or(0)
    }

    fn growth_limit(&mut self, now_ms: i64, current: u32) -> u32 {
        self.increases.retain(|it| it.0 > now_ms - GROWTH_PERIOD_MS);
        let before = current.saturating_sub(self.increases.iter().map(|it| it.1).sum());
        (before + GROWTH_STEP).max(2 * before).max(current)
    }
}

impl Input {
    /// An instance without a sample counts as at its target when scaling down, and as idle when
    /// scaling up. So missing samples can only make a change smaller.
    fn new(metric: Metric, target: f64, current: u32, samples: &Samples) -> Self {
        let known = samples.iter().flatten().count() as f64;
        let sum: f64 = samples.iter().flatten().sum();
        let average = (known > 0.0).then(|| sum / known);
        let recommended = average.map(|average| {
            let (instances, is_up) = (f64::from(current), average > target);
            let missing = if is_up {
                0.0
            } else {
                (instances - known).max(0.0)
            };

            // Rounding errors must not turn a whole number into the next one.
            let needed = sum / target + missing - 1e-9;
            match (needed - instances).abs() > TOLERANCE * instances
                && (needed > instances) == is_up
            {
                true => needed.ceil() as u32,
                false => current,
            }
        });

        Self {
            metric,
            average,
            target,
            recommended,
        }
    }
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, target) = (self.metric.name(), self.target);
        match (self.average, self.recommended) {
            (Some(average), Some(count)) => {
                write!(f, "{name} {average:.2} of {target} needs {count}")
            }
            (None, Some(count)) => write!(f, "{name} needs {count}"),
            (_, None) => write!(f, "{name} is missing"),
        }
    }
}

impl Reason {
    /// The rule in English.
    pub fn text(self) -> &'static str {
        match self {
            Self::Load => "follows the inputs",
            Self::Minimum => "at the minimum",
            Self::Maximum => "at the maximum",
            Self::Growth => "limited to 4 more, or 100 %, in 15 s",
            Self::Stabilization => "waits for scale-down-after",
            Self::MissingMetric => "does not scale down without a metric",
        }
    }
}
