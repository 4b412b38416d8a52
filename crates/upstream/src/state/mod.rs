//! The state on which decisions about calls are based.
//!
//! These types have no clock and no random generator. The caller passes in the time, as a duration
//! since any fixed moment, and random numbers from 0 to 1. They are shared by all calls to a method
//! or a service, so they count with atomics and take no lock while calls succeed.

mod breaker;
mod budget;
mod clock;
mod latencies;
mod rolling_counts;
#[cfg(test)]
mod tests;

pub(super) use breaker::{Breaker, BreakerPermit, BreakerState, Breakers};
pub(super) use budget::Budget;
pub(super) use clock::Clock;
pub(super) use latencies::Latencies;
use rolling_counts::{Counts, RollingCounts};
