//! Registrations against a store in memory, in paused time.

mod copies;
pub(crate) mod fake_store;
mod outage;
mod start;
