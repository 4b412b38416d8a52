//! Registrations against a store in memory, in paused time.

mod application_data;
mod copies;
mod outage;
mod right_instance;
mod slow_store;
mod start;
