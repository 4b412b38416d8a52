//! [`LogLine`]: a line that was logged within a recorded span.

use std::{sync::Arc, time::Duration};

use tracing::Level;

use super::{Origin, otlp::common::v1::KeyValue};

/// A line of the log, for the built-in collector.
#[derive(Clone, Debug)]
pub struct LogLine {
    /// The service that has written it.
    pub origin: Arc<Origin>,
    /// The id of its trace.
    pub trace: u128,
    /// The id of its span.
    pub span: u64,
    /// The time since 1970.
    pub time: Duration,
    /// The level.
    pub level: Level,
    /// The message.
    pub message: String,
    /// The other fields.
    pub fields: Vec<KeyValue>,
}
