//! Alerts, causes and evidence in English.

use std::{
    collections::BTreeSet,
    fmt::{self, Display, Formatter},
    time::Duration,
};

use catena_telemetry::log::timestamp;

use super::{Alert, AlertKind, Cause, CauseKind, Evidence, Signal, detect::finding::OUTBOX};

impl Display for Alert {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let subject = format!("{} {}", self.service, self.route);
        write!(f, "{}: ", subject.trim_end())?;
        match self.signal {
            Signal::Check => f.write_str(&self.detail),
            Signal::Burn {
                rate, bad_ratio, ..
            } => {
                let bad = match self.kind {
                    AlertKind::Errors => "fail",
                    _ => "are slow",
                };
                write!(
                    f,
                    "{} {bad}, burn rate {rate:.1} in the long window",
                    percent(bad_ratio)
                )
            }
            Signal::Forecast {
                value,
                limit,
                seconds_left,
            } => {
                let kind = self.kind;
                write!(f, "{}", Evidence::Limit { kind, value, limit })?;
                match seconds_left > 0.0 {
                    true => write!(f, ", {} left", span(seconds_left))?,
                    false if kind == AlertKind::Certificate => {}
                    false => write!(f, ", limit reached")?,
                }
                match self.shared_with.is_empty() {
                    true => Ok(()),
                    false => write!(f, " (also used by {})", self.shared_with.join(", ")),
                }
            }
        }
    }
}

impl Display for Cause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            CauseKind::Service | CauseKind::Instance => "service",
            CauseKind::Database => "database",
            CauseKind::Cache => "cache",
            CauseKind::Queue | CauseKind::Store => "the",
            CauseKind::Consumer => "consumer",
            CauseKind::External => "server",
            CauseKind::Deployment => "deployment of",
            CauseKind::Configuration => "document",
        };
        write!(f, "{kind} {}", self.name)?;
        (self.instance.iter()).try_for_each(|id| write!(f, ", instance {id}"))
    }
}

impl Display for Evidence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Latency {
                normal_ms,
                recent_ms,
            } => format!("mean latency {recent_ms:.1} ms, normally {normal_ms:.1} ms"),
            Self::Errors { normal, recent } => {
                format!("{} fail, normally {}", percent(*recent), percent(*normal))
            }
            Self::Rate { normal, recent } => {
                format!("{recent:.1} operations per second, normally {normal:.1}")
            }
            Self::Saturation { normal, recent } => {
                format!("uses {recent:.2} cores, normally {normal:.2}")
            }
            Self::Silent { since_ms } => format!("no report since {}", time(*since_ms)),
            Self::Backlog { messages } => format!("{messages:.0} messages wait"),
            Self::Limit { kind, value, limit } => usage(*kind, *value, *limit),
            Self::Deployed { at_ms, version } if version.is_empty() => {
                format!("started at {}", time(*at_ms))
            }
            Self::Deployed { at_ms, version } => {
                format!("version {version} started at {}", time(*at_ms))
            }
            Self::Configured { at_ms, document } => {
                format!("{document} was published at {}", time(*at_ms))
            }
        })
    }
}

fn usage(kind: AlertKind, value: f64, limit: f64) -> String {
    let used = |what| {
        let [value, limit] = [value, limit].map(|bytes| bytes / f64::from(1 << 20));
        format!("uses {value:.1} MiB of its {what} of {limit:.1} MiB")
    };
    match kind {
        AlertKind::StoreQuota => used("quota"),
        AlertKind::Disk => used("disk"),
        AlertKind::QueueBudget => used("budget"),
        AlertKind::Outbox => format!("the {OUTBOX} has {value:.0} of {limit:.0} messages"),
        AlertKind::Lag => format!("messages wait {} of at most {}", span(value), span(limit)),
        AlertKind::Certificate => {
            let verb = if value < limit {
                "expires"
            } else {
                "has expired"
            };
            format!("the certificate {verb} at {}", time((limit * 1e3) as i64))
        }
        AlertKind::Errors | AlertKind::Latency | AlertKind::LatencyForecast => {
            format!("latency {value:.0} ms rises towards its objective of {limit:.0} ms")
        }
        _ => {
            format!("{value:.0} of {limit:.0}")
        }
    }
}

fn percent(share: f64) -> String {
    format!("{:.1}%", share * 100.0)
}

/// A duration, rounded to a suitable unit.
pub fn span(seconds: f64) -> String {
    match seconds {
        ..120.0 => format!("{seconds:.0} s"),
        ..7200.0 => format!("{:.0} min", seconds / 60.0),
        ..172_800.0 => format!("{:.0} h", seconds / 3600.0),
        _ => format!("{:.0} days", seconds / 86_400.0),
    }
}

/// A time in RFC 3339, with microseconds.
pub(super) fn exact_time(time_ms: i64) -> String {
    timestamp(Duration::from_millis(time_ms.max(0).cast_unsigned()))
}

/// A time in RFC 3339, with whole seconds.
pub fn time(time_ms: i64) -> String {
    let exact = exact_time(time_ms);
    format!("{}Z", exact.split('.').next().unwrap_or_default())
}

/// One numbered line for each cause, with its evidence.
pub(super) fn cause_lines(causes: &[Cause]) -> Vec<String> {
    let line = |(number, cause): (usize, &Cause)| {
        let evidence: Vec<_> = cause.evidence.iter().map(ToString::to_string).collect();
        let line = format!("{number}. {cause}: {}", evidence.join("; "));
        line.trim_end_matches([':', ' ']).to_owned()
    };
    (1..).zip(causes).map(line).collect()
}

/// One line for each different advice of the alerts that fire.
pub(super) fn advice_lines(alerts: &[Alert]) -> Vec<String> {
    let firing = alerts
        .iter()
        .filter(|it| it.is_firing() && !it.advice.is_empty());
    let lines = BTreeSet::from_iter(firing.map(|it| format!("what to do: {}", it.advice)));
    lines.into_iter().collect()
}
