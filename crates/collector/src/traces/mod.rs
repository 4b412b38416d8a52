//! Receives spans and their log lines, keeps them, and finds them.
//!
//! ```text
//!   receive ─► ingest ─► batch, logs ─┬─► store ◄─ search, waterfall, clocks ◄─ routes ◄─ client ◄─ ctl
//!                                     └─► figures ─► history
//! ```
//!
//! A request is answered after its content is on disk. A span or a line that arrives twice is kept once,
//! so a sender can repeat any request.

mod attributes;
mod batch;
mod callee;
mod client;
mod clocks;
mod ctl;
mod figures;
mod identities;
mod ids;
mod ingest;
mod logs;
mod model;
mod parts;
mod query;
mod receive;
mod routes;
mod search;
mod service;
mod store;
#[cfg(test)]
mod tests;
mod waterfall;

pub(crate) use ctl::{READ_ONLY, command, run_command};
pub use model::{
    Attributes, Event, Link, LogLine, RESULTS_MAX, Row, Search, Sort, SpanDetails, SpanKind,
    Status, Trace, TraceSummary,
};
pub(crate) use receive::grpc_response;
pub(crate) use service::{RETENTION, SETTINGS, SIZE_MIB, add_to, without_file};
pub(crate) use store::TABLES;
