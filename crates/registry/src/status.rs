//! Readiness and metrics of a process's registrations and discovery.

use std::{sync::atomic::Ordering, time::Duration};

use catena_telemetry::metrics::write_samples;
use tokio::time::Instant;

use crate::{RegistrationState, Registry, Snapshot};

/// Result of the readiness check `registration`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// Why the process is not ready, one line for each instance. Empty if it is ready.
    pub reasons: Vec<String>,
}

impl Readiness {
    /// The name of the check.
    pub const NAME: &'static str = "registration";

    /// Whether all registrations are in order.
    pub fn is_ready(&self) -> bool {
        self.reasons.is_empty()
    }
}

impl Registry {
    /// Checks whether all instances of this process are registered. An instance that is lost or not
    /// yet registered counts as ready for one TTL, because most come back within that time. The
    /// process serves requests even if the check fails.
    pub fn readiness(&self) -> Readiness {
        let now = Instant::now();
        let mut reasons = Vec::new();
        self.for_each_registration(|service, id, ttl, state| {
            if let Some(reason) = unready(state, ttl, now) {
                reasons.push(format!("instance {id:?} of {service:?} {reason}"));
            }
        });
        Readiness { reasons }
    }

    /// Appends this registry's metrics in Prometheus text format.
    pub fn write_metrics(&self, text: &mut String) {
        let mut states = Vec::new();
        self.for_each_registration(|service, id, _, state| {
            states.push([service, id, state.as_str()].map(str::to_owned));
        });

        let samples = states.iter().map(|[service, id, state]| {
            ([("service", &**service), ("id", id), ("state", state)], 1)
        });
        let help = "state of each registration of this process: 1 for the current state";
        write_samples(text, "catena_registration_state", help, samples);

        for (name, help, value) in [
            (
                "failures",
                "failed attempts to register",
                &self.counters().failures,
            ),
            ("losses", "lost registrations", &self.counters().losses),
            (
                "repairs",
                "registrations whose keys were missing or changed and have been restored",
                &self.counters().repairs,
            ),
            (
                "conflicts",
                "conflicts with instances registered by another process",
                &self.counters().conflicts,
            ),
        ] {
            let name = format!("catena_registration_{name}_total");
            write_samples(text, &name, help, [([], value.load(Ordering::Relaxed))]);
        }

        let (help, up) = ("whether the store is reachable", self.is_store_up().into());
        write_samples(text, "catena_registry_store_up", help, [([], up)]);

        let followed_services = self.followed_services();
        let gauges: [(&str, &str, Gauge); 3] = [
            ("instances", "known instances of a followed service", |s| {
                s.instances.len() as u64
            }),
            (
                "stale",
                "whether the known instances of a service may be outdated",
                |s| u64::from(s.stale),
            ),
            (
                "skipped_values",
                "ignored values under a service's keys that no layout can decode",
                |s| s.skipped as u64,
            ),
        ];

        for (name, help, value) in gauges {
            let samples = followed_services
                .iter()
                .map(|(service, snapshot)| ([("service", service.as_str())], value(snapshot)));
            write_samples(text, &format!("catena_discovery_{name}"), help, samples);
        }
    }
}

fn unready(state: &RegistrationState, ttl: Duration, now: Instant) -> Option<String> {
    let (words, since, error) = match state {
        RegistrationState::Registered { .. }
        | RegistrationState::Draining
        | RegistrationState::Deregistered => return None,
        RegistrationState::Conflict { key, .. } => {
            return Some(format!("is registered by another process, key {key:?}"));
        }
        RegistrationState::Registering {
            since, last_error, ..
        } => ("has not been registered", since, last_error),
        RegistrationState::Lost {
            since, last_error, ..
        } => ("has been lost", since, last_error),
    };

    let time = now.duration_since(*since);
    let reason = error.as_ref().map(|error| format!(": {error}"));
    (time > ttl).then(|| {
        format!(
            "{words} for {} s{}",
            time.as_secs(),
            reason.unwrap_or_default()
        )
    })
}

/// Reads a gauge's value from a service's snapshot.
type Gauge = fn(&Snapshot) -> u64;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lost_registration_counts_as_ready_for_one_ttl() {
        let since = Instant::now();
        let lost = RegistrationState::Lost {
            since,
            attempt: 3,
            last_error: Some(catena_client::Error::Deadline.into()),
        };

        let ttl = Duration::from_secs(10);
        assert_eq!(unready(&lost, ttl, since + ttl), None);
        assert_eq!(
            unready(&lost, ttl, since + 2 * ttl).as_deref(),
            Some("has been lost for 20 s: context deadline exceeded")
        );

        let held = RegistrationState::Conflict {
            since,
            key: "/k".to_owned(),
            holder_epoch: None,
        };
        assert!(unready(&held, ttl, since).is_some());
        assert_eq!(
            unready(&RegistrationState::Draining, ttl, since + ttl),
            None
        );
    }
}
