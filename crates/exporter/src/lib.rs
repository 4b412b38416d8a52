//! Internal: sends the spans and figures of a process to their destinations. Only `catena-app` and the
//! collector depend on this crate.
//!
//! | destination | chosen by | gets |
//! |---|---|---|
//! | the built-in collector | its registration as [`COLLECTOR`] | spans, their log lines, and [`Report`]s |
//! | an OTLP endpoint | the `OTEL_*` variables | spans |
//! | SkyWalking | `--skywalking` | spans, as segments |
//!
//! Requests never wait for an export. Each destination has a bounded queue and a task of its own.
//! Spans that do not fit, or that the destination refuses, are dropped and counted.

mod collector;
mod destination;
mod exporter;
mod logs;
mod otlp;
mod report;
mod server;
mod settings;
mod skywalking;

pub use catena_telemetry::trace::Kind;
pub use collector::{COLLECTOR, CollectorClient, KEY_HEADER, REPORTS_ATTRIBUTE, ingest_key_name};
pub use exporter::{Exporter, Process};
pub use report::{Figures, Instance, Metric, Receipt, Report, Series, SeriesKey, metrics};
pub use settings::{TraceSettings, check_url};
