//! Logs, metrics and panic handling of a process.
//!
//! - [`log`]: a [`tracing`] subscriber that writes log lines in etcd's format, so that tools for
//!   etcd's logs work unchanged;
//! - [`metrics`]: metrics of members, services and the process, in Prometheus's text format;
//! - [`mod@panic`]: a hook that ends the process on a panic, except in request handlers;
//! - `trace`: spans, and the figures of requests and calls (internal).

pub mod log;
pub mod metrics;
pub mod panic;
#[doc(hidden)]
pub mod trace;
