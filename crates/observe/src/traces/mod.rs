//! Receives spans with OTLP, keeps them, and finds them.

mod client;
mod ids;
mod model;

pub use model::{
    Attributes, Event, Link, RESULTS_MAX, Row, Search, SpanDetails, SpanKind, Status, Trace,
    TraceSummary,
};
