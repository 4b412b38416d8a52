//! Options of the balancer.

use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

use crate::{Scheme, ServiceSettings};

/// The algorithm that picks one of the candidates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Algorithm {
    /// Power of two choices: of two random instances the one with the lower product of latency and
    /// running calls. The latency is a peak EWMA.
    #[default]
    P2cEwma,
    /// Smooth weighted round robin, as in nginx.
    Wrr,
    /// Round robin. Ignores weights.
    Rr,
    /// Random, by weight.
    Random,
    /// Of two random instances the one with fewer running calls relative to its weight.
    LeastRequest,
    /// Consistent hashing on a ring, with bounded load.
    Ring,
    /// Maglev consistent hashing. Spreads keys more evenly than the ring, but does not limit the
    /// load of an instance.
    Maglev,
}

impl Algorithm {
    /// All algorithms.
    pub const ALL: [Self; 7] = [
        Self::P2cEwma,
        Self::Wrr,
        Self::Rr,
        Self::Random,
        Self::LeastRequest,
        Self::Ring,
        Self::Maglev,
    ];

    /// The algorithm's name in configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::P2cEwma => "p2c-ewma",
            Self::Wrr => "wrr",
            Self::Rr => "rr",
            Self::Random => "random",
            Self::LeastRequest => "least-request",
            Self::Ring => "ring",
            Self::Maglev => "maglev",
        }
    }
}

impl fmt::Display for Algorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Algorithm {
    type Err = String;

    /// Parses a [`name`](Self::name). The error lists all names.
    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|known| known.name() == name);
        found.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            format!("unknown balancing algorithm {name:?}, use one of {names}")
        })
    }
}

/// How calls are distributed over the instances of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct Options {
    /// The algorithm. Default: `p2c-ewma`.
    pub algorithm: Algorithm,
    /// The schemes that the caller supports. Default: `grpc`.
    pub schemes: Vec<Scheme>,
    /// Metadata that an instance must have to receive any call. Default: none.
    pub labels: BTreeMap<String, String>,
    /// The caller's zone. If set, instances in the same zone take precedence. Default: none.
    pub zone: Option<String>,
    /// How many instances a caller with a slot uses; 0 for all. If `zone` is set, the caller uses
    /// this many in its zone and this many outside. While all of them fail their health checks, it
    /// uses the others too. Default: 25, which can carry one caller's load in most deployments.
    pub subset: usize,
    /// The caller's number among all callers. A caller without a number uses all instances.
    /// Default: none.
    pub slot: Option<u64>,
    /// For how long a new instance gets less than its full share of calls. 0 turns this off.
    /// Default: 30 seconds.
    pub slow_start: Duration,
    /// The fraction of healthy instances below which ejections are ignored. 0 turns this off.
    /// Default: 0.5.
    pub panic_threshold: f64,
    /// When to eject failing instances. `None` turns ejection off.
    pub ejection: Option<EjectionOptions>,
    /// The time constant of the latency average. Default: 10 seconds.
    pub ewma_tau: Duration,
    /// For `ring`: how many running calls an instance may have, relative to its fair share.
    /// Default: 1.25.
    pub ring_load: f64,
    /// Seed of the caller's jitter, so that callers differ.
    pub seed: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            algorithm: Algorithm::default(),
            schemes: vec![Scheme::Grpc],
            labels: BTreeMap::new(),
            zone: None,
            subset: 25,
            slot: None,
            slow_start: Duration::from_secs(30),
            panic_threshold: 0.5,
            ejection: Some(EjectionOptions::default()),
            ewma_tau: Duration::from_secs(10),
            ring_load: 1.25,
            seed: 0,
        }
    }
}

impl Options {
    /// Applies the service's settings to these options. Invalid settings are ignored. The error
    /// lists them.
    pub fn with_settings(&self, settings: &ServiceSettings) -> (Self, Result<(), String>) {
        let mut options = self.clone();
        let mut errors: Vec<String> = Vec::new();
        match settings.lb.as_deref().map(str::parse) {
            Some(Ok(algorithm)) => options.algorithm = algorithm,
            Some(Err(error)) => errors.push(error),
            None => {}
        }

        match settings.panic_threshold {
            Some(threshold) if (0.0..=1.0).contains(&threshold) => {
                options.panic_threshold = threshold;
            }
            Some(threshold) => errors.push(format!(
                "panic threshold {threshold} is not between 0 and 1"
            )),
            None => {}
        }

        options.subset = settings.subset.unwrap_or(options.subset);
        options.labels.extend(settings.labels.clone());

        let result = match errors.is_empty() {
            true => Ok(()),
            false => Err(errors.join("; ")),
        };
        (options, result)
    }
}

/// When a failing instance is ejected, and for how long.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EjectionOptions {
    /// Eject after this many consecutive failures. Default: 5.
    pub failures_in_row: u32,
    /// Eject if the fraction of successful calls in the last ten seconds is below this. Default:
    /// 0.85.
    pub success_min: f64,
    /// The least number of calls in the last ten seconds for `success_min` to apply. Default: 20.
    pub calls_min: u32,
    /// The duration of the first ejection. Each further ejection takes twice as long. Default: 1
    /// second.
    pub base: Duration,
    /// The longest duration of an ejection, before `jitter` is applied. After more than this time
    /// in service, earlier ejections no longer count. Default: 60 seconds.
    pub max: Duration,
    /// The fraction by which the duration varies, so that callers do not resume at the same time.
    /// Default: 0.5.
    pub jitter: f64,
}

impl Default for EjectionOptions {
    fn default() -> Self {
        Self {
            failures_in_row: 5,
            success_min: 0.85,
            calls_min: 20,
            base: Duration::from_secs(1),
            max: Duration::from_secs(60),
            jitter: 0.5,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_override_options_and_invalid_ones_are_reported() {
        let options = Options::default();
        let mut settings = ServiceSettings {
            panic_threshold: Some(0.2),
            lb: Some("ring".to_owned()),
            subset: Some(5),
            ..ServiceSettings::default()
        };

        let (with_settings, result) = options.with_settings(&settings);
        assert_eq!(result, Ok(()));
        assert_eq!(with_settings.algorithm, Algorithm::Ring);
        assert_eq!(with_settings.panic_threshold, 0.2);
        assert_eq!(with_settings.subset, 5);
        settings.panic_threshold = Some(f64::NAN);
        settings.lb = Some("best".to_owned());

        let (with_settings, result) = options.with_settings(&settings);
        let error = result.unwrap_err();
        assert!(
            error.contains("\"best\"") && error.contains("NaN"),
            "{error}"
        );
        assert_eq!(with_settings.algorithm, Algorithm::P2cEwma);
        assert_eq!(with_settings.panic_threshold, 0.5);
    }

    #[test]
    fn algorithm_names_round_trip() {
        for algorithm in Algorithm::ALL {
            assert_eq!(algorithm.to_string().parse(), Ok(algorithm));
        }
        let error = "p2c".parse::<Algorithm>().unwrap_err();
        assert!(
            error.contains("p2c-ewma") && error.contains("maglev"),
            "{error}"
        );
    }
}
