//! The metrics of calls to other services.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use catena_telemetry::metrics::write_samples;

use super::{Upstream, method::MethodState, state::BreakerState};

/// What happened to the calls of a method.
#[derive(Default)]
pub(super) struct Counters {
    retries: AtomicU64,
    hedges: AtomicU64,
    stale_answers: AtomicU64,
    refusals: [AtomicU64; REASONS.len()],
}

/// Why a request was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    Breaker,
    Concurrency,
    RetryBudget,
    HedgeBudget,
}

/// The values of the label `reason`, in the order of [`Refusal`].
const REASONS: [&str; 4] = ["breaker", "concurrency", "retry_budget", "hedge_budget"];

impl Counters {
    pub(super) fn count_retry(&self) {
        self.retries.fetch_add(1, Relaxed);
    }

    pub(super) fn count_hedge(&self) {
        self.hedges.fetch_add(1, Relaxed);
    }

    pub(super) fn count_stale_answer(&self) {
        self.stale_answers.fetch_add(1, Relaxed);
    }

    pub(super) fn count_refusal(&self, refusal: Refusal) {
        self.refusals[refusal as usize].fetch_add(1, Relaxed);
    }
}

/// Reads a counter's value.
type CounterValue = fn(&Counters) -> u64;

const COUNTERS: [(&str, &str, CounterValue); 3] = [
    (
        "catena_upstream_retries_total",
        "retries of calls that failed",
        |counters| counters.retries.load(Relaxed),
    ),
    (
        "catena_upstream_hedges_total",
        "hedged requests sent for slow calls",
        |counters| counters.hedges.load(Relaxed),
    ),
    (
        "catena_upstream_stale_answers_total",
        "stale responses returned for failed calls",
        |counters| counters.stale_answers.load(Relaxed),
    ),
];

/// Appends the metrics of all methods in Prometheus's text format.
pub(super) fn write(upstreams: &[Upstream], text: &mut String) {
    let methods: Vec<_> = upstreams.iter().flat_map(Upstream::methods).collect();
    let labels = || {
        methods.iter().map(|method| {
            [
                ("service", method.service.name.as_str()),
                ("method", &*method.name),
            ]
        })
    };

    let help = "0 if the circuit breaker is closed, 1 if it is half-open, 2 if it is open";
    let states = methods.iter().map(|method| breaker_state(method));
    write_samples(
        text,
        "catena_upstream_breaker_state",
        help,
        labels().zip(states),
    );

    for (name, help, value) in COUNTERS {
        let values = methods.iter().map(|method| value(&method.counters));
        write_samples(text, name, help, labels().zip(values));
    }

    let refusals = labels()
        .zip(&methods)
        .flat_map(|([service, name], method)| {
            let counts = REASONS.into_iter().zip(&method.counters.refusals);
            counts.map(move |(reason, count)| {
                ([service, name, ("reason", reason)], count.load(Relaxed))
            })
        });
    let help = "requests that were not sent, by the limit that refused them";
    write_samples(text, "catena_upstream_refusals_total", help, refusals);
}

fn breaker_state(method: &MethodState) -> u64 {
    match method.breakers.state(method.service.clock.now()) {
        BreakerState::Closed => 0,
        BreakerState::HalfOpen => 1,
        BreakerState::Open => 2,
    }
}
