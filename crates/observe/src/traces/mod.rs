//! Receives spans with OTLP, keeps them, and finds them.
//!
//! ```text
//!   otlp ─► ingest ─► batch ─┬─► store ◄─ search, waterfall ◄─ routes ◄─ client ◄─ ctl
//!                            └─► figures ─► history
//! ```
//!
//! A request is answered after its spans are on disk. A span that arrives twice is kept once, so a
//! sender can repeat any request.

mod attributes;
mod batch;
mod client;
mod ctl;
mod figures;
mod ids;
mod ingest;
mod model;
mod otlp;
mod query;
mod repair;
mod routes;
mod search;
mod service;
mod store;
#[cfg(test)]
mod tests;
mod waterfall;

pub(crate) use ctl::{command, run_command};
pub use model::{
    Attributes, Event, Link, RESULTS_MAX, Row, Search, Sort, SpanDetails, SpanKind, Status, Trace,
    TraceSummary,
};
pub(crate) use service::{SETTINGS, SIZE_MIB, add_to, without_file};
pub(crate) use store::TABLES;
