//! Tests of the service as its clients see it. Time is paused.

mod client;
mod heartbeats;
mod lifecycle;
mod limits;
mod messages;
mod slow_readers;
mod store_failures;
