//! [`ClassicBreaker`]: the state machine of Hystrix and Polly.

use std::{
    sync::atomic::{
        AtomicU32, AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
    time::Duration,
};

use parking_lot::Mutex;

use super::{BreakerPermit, BreakerState, Counts, RollingCounts};
use crate::settings::BreakerSettings;

/// The breaker opens after this many failures in a row, even if there were few calls.
const FAILURES_IN_A_ROW_MAX: u32 = 5;

/// How long the breaker is open for the first time. The time doubles each time a probe fails.
const OPEN_MIN: Duration = Duration::from_secs(5);

/// The longest time for which the breaker is open.
const OPEN_MAX: Duration = Duration::from_secs(60);

/// The number of calls that a half-open breaker lets pass. If all succeed, it closes.
const PROBES: u32 = 3;

/// `Retry-After` for a call that is refused because the probes are still running.
const PROBE_TIME: Duration = Duration::from_secs(1);

/// The value of [`ClassicBreaker::past_outages`] during an outage.
const IN_OUTAGE: u64 = u64::MAX;

/// Refuses all calls for a while after too many have failed.
///
/// ```text
///             too many failures             time is over
///   closed ─────────────────────► open ───────────────────► half-open
///     ▲                            ▲                          │   │
///     │                            └──── one probe fails ─────┘   │
///     └──────────────────── three probes succeed ─────────────────┘
/// ```
///
/// A call counts only if the breaker has not opened since the call began. Otherwise, calls that
/// hang during an outage and time out after it would open the breaker again.
///
/// While it is closed, calls only use atomics.
#[derive(Debug)]
pub(crate) struct ClassicBreaker {
    /// Calls, and those that failed.
    calls: RollingCounts,
    calls_min: u64,
    failure_ratio: f64,
    failures_in_a_row: AtomicU32,
    /// The number of outages so far, or [`IN_OUTAGE`] if the breaker is not closed. Changes only
    /// while `outage` is locked.
    past_outages: AtomicU64,
    outage: Mutex<Outage>,
}

/// The time during which the breaker is open or half-open.
#[derive(Debug, Default)]
struct Outage {
    /// Increases each time the breaker opens.
    number: u64,
    open_for: Duration,
    open_until: Duration,
    running_probes: u32,
    successful_probes: u32,
}

impl Outage {
    fn begin(&mut self, open_for: Duration, now: Duration) {
        *self = Self {
            number: self.number + 1,
            open_for,
            open_until: now + open_for,
            ..Self::default()
        };
    }
}

impl ClassicBreaker {
    pub(super) fn new(settings: &BreakerSettings) -> Self {
        Self {
            calls: RollingCounts::new(settings.window),
            calls_min: settings.calls_min.into(),
            failure_ratio: settings.failure_ratio,
            failures_in_a_row: AtomicU32::new(0),
            past_outages: AtomicU64::new(0),
            outage: Mutex::default(),
        }
    }

    pub(super) fn admit(&self, now: Duration) -> Result<BreakerPermit, Duration> {
        if let Some(permit) = self.regular_permit() {
            return Ok(permit);
        }

        let mut outage = self.outage.lock();
        if let Some(permit) = self.regular_permit() {
            return Ok(permit);
        }
        if now < outage.open_until {
            return Err(outage.open_until - now);
        }
        if outage.running_probes + outage.successful_probes == PROBES {
            return Err(PROBE_TIME);
        }

        outage.running_probes += 1;
        Ok(BreakerPermit::Probe(outage.number))
    }

    /// Permission for a call if the breaker is closed.
    fn regular_permit(&self) -> Option<BreakerPermit> {
        let past_outages = self.past_outages.load(Acquire);
        (past_outages != IN_OUTAGE).then_some(BreakerPermit::Regular(past_outages))
    }

    pub(super) fn report(&self, permit: BreakerPermit, has_succeeded: Option<bool>, now: Duration) {
        match (permit, has_succeeded) {
            (BreakerPermit::Regular(past_outages), Some(has_succeeded)) => {
                self.record(past_outages, has_succeeded, now);
            }
            (BreakerPermit::Regular(_), None) => {}
            (BreakerPermit::Probe(outage), _) => self.end_probe(outage, has_succeeded, now),
        }
    }

    /// Records a call that began after `past_outages` outages.
    fn record(&self, past_outages: u64, has_succeeded: bool, now: Duration) {
        // The breaker has opened since the call began.
        if self.past_outages.load(Acquire) != past_outages {
            return;
        }

        self.calls.add(now, Counts::one(!has_succeeded));
        if has_succeeded {
            // Usually it is 0, and is only read, so that threads do not contend for it.
            if self.failures_in_a_row.load(Relaxed) > 0 {
                self.failures_in_a_row.store(0, Relaxed);
            }
            return;
        }

        let in_a_row = self.failures_in_a_row.fetch_add(1, Relaxed) + 1;
        if in_a_row < FAILURES_IN_A_ROW_MAX && !self.has_high_failure_ratio(now) {
            return;
        }

        let mut outage = self.outage.lock();
        if self.past_outages.load(Acquire) == past_outages {
            outage.begin(OPEN_MIN, now);
            self.past_outages.store(IN_OUTAGE, Release);
        }
    }

    fn has_high_failure_ratio(&self, now: Duration) -> bool {
        let Counts { total, part } = self.calls.sum(now);
        total >= self.calls_min && part as f64 >= self.failure_ratio * total as f64
    }

    fn end_probe(&self, number: u64, has_succeeded: Option<bool>, now: Duration) {
        let mut outage = self.outage.lock();
        // Another probe has failed in the meantime.
        if outage.number != number {
            return;
        }

        outage.running_probes -= 1;
        match has_succeeded {
            Some(true) => outage.successful_probes += 1,
            Some(false) => {
                let open_for = (outage.open_for * 2).min(OPEN_MAX);
                outage.begin(open_for, now);
            }
            None => {}
        }

        if outage.successful_probes == PROBES {
            self.calls.clear();
            self.failures_in_a_row.store(0, Relaxed);
            self.past_outages.store(outage.number, Release);
        }
    }

    pub(super) fn state(&self, now: Duration) -> BreakerState {
        let outage = self.outage.lock();
        match self.past_outages.load(Acquire) {
            IN_OUTAGE if now < outage.open_until => BreakerState::Open,
            IN_OUTAGE => BreakerState::HalfOpen,
            _ => BreakerState::Closed,
        }
    }
}
