//! [`Breaker`]: refuses calls to a method that fails, so that callers get an answer at once, and
//! the service gets time to recover.

mod by_route;
mod classic;
mod sre;

use std::time::Duration;

pub(crate) use self::by_route::Breakers;
use self::{classic::ClassicBreaker, sre::SreBreaker};
use super::{Counts, RollingCounts};
use crate::settings::{BreakerKind, BreakerSettings};

/// A circuit breaker.
#[derive(Debug)]
pub(crate) enum Breaker {
    Sre(SreBreaker),
    Classic(ClassicBreaker),
    Off,
}

/// What a breaker does with calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BreakerState {
    /// All calls pass.
    Closed,
    /// A few calls pass, to find out whether the method works again.
    HalfOpen,
    /// Calls are refused: all of them, or with `sre` a part that depends on the failures.
    Open,
}

/// Permission for a call. The caller returns it with the result of the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BreakerPermit {
    /// A call through a closed breaker, with the number of outages before it. Only
    /// [`ClassicBreaker`] counts outages.
    Regular(u64),
    /// One of the calls that a half-open breaker lets pass, with the number of the outage.
    Probe(u64),
}

impl Breaker {
    pub(crate) fn new(settings: &BreakerSettings) -> Self {
        match settings.kind {
            BreakerKind::Sre => Self::Sre(SreBreaker::new(settings)),
            BreakerKind::Classic => Self::Classic(ClassicBreaker::new(settings)),
            BreakerKind::Off => Self::Off,
        }
    }

    /// Lets a call pass, or refuses it and returns when to try again. `random` is called only if
    /// the decision depends on chance.
    pub(crate) fn admit(
        &self,
        now: Duration,
        random: impl FnOnce() -> f64,
    ) -> Result<BreakerPermit, Duration> {
        match self {
            Self::Sre(breaker) => breaker
                .admit(now, random)
                .map(|()| BreakerPermit::Regular(0)),
            Self::Classic(breaker) => breaker.admit(now),
            Self::Off => Ok(BreakerPermit::Regular(0)),
        }
    }

    /// Reports whether a call has succeeded. `None` if it shows nothing about the method, for
    /// example because the caller has cancelled it.
    pub(crate) fn report(&self, permit: BreakerPermit, has_succeeded: Option<bool>, now: Duration) {
        match (self, has_succeeded) {
            (Self::Sre(breaker), Some(has_succeeded)) => breaker.record(has_succeeded, now),
            (Self::Classic(breaker), _) => breaker.report(permit, has_succeeded, now),
            (Self::Sre(_), None) | (Self::Off, _) => {}
        }
    }

    pub(crate) fn state(&self, now: Duration) -> BreakerState {
        match self {
            Self::Sre(breaker) if breaker.refusal_probability(now) > 0.0 => BreakerState::Open,
            Self::Classic(breaker) => breaker.state(now),
            Self::Sre(_) | Self::Off => BreakerState::Closed,
        }
    }
}
