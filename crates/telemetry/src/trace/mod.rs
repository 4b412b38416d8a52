//! Spans, and the figures of requests and calls. Internal: this interface can change in any release.
//!
//! Each service has a [`Tracer`]. The services of a process share a [`Recorder`], which samples
//! traces and keeps the results until `catena-exporter` takes them.
//!
//! ```text
//!   request ─► Tracer::accept ─► Span ─┬─► Span::child, Operation      spans of sampled traces ─┐
//!                                      └─► Tracer::count               figures of everything ───┴─► Recorder
//! ```
//!
//! A span that is not sampled has ids, and records nothing. The *current* span belongs to the future
//! that is being polled ([`Span::scope`]), so spawned tasks do not inherit it. Spans are recorded as
//! the messages of OTLP, with the names of OpenTelemetry's semantic conventions.

mod context;
mod current;
mod layer;
mod log_line;
mod operation;
mod recorder;
mod sampler;
mod series;
mod span;
mod state;
mod sw8;
mod tracer;

pub use context::SpanContext;
pub use current::Scoped;
pub(crate) use layer::layer;
pub use log_line::LogLine;
pub use opentelemetry_proto::tonic as otlp;
pub use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
pub use operation::Operation;
pub use recorder::{FinishedSpan, Recorder};
pub use sampler::{Sampling, sampling_weight};
pub use series::{Figures, Kind, LATENCY_BUCKETS, latency_bucket, latency_bucket_end};
pub(crate) use span::TEXT_BYTES_MAX;
pub use span::{Attribute, Span, attribute};
pub use sw8::Sw8;
pub use tracer::{Origin, Tracer};
