//! Internal: the collector of spans and figures, the topology, and alerts. Only the console and the
//! `catena` program depend on this crate.
//!
//! ```text
//!   processes ── spans (OTLP) ──► traces ─────────────────────┐
//!             └─ reports ───────► history ─┬─► topology ──────┼─► Client: `catena ctl`, the console
//!                                          ├─► charts ────────┤
//!   members, registry ─────────► health ───┴─► alerts ────────┘
//! ```
//!
//! The collector is a built-in service ([`CollectorModule`]). Spans and figures are in one SQLite
//! file; only incidents and silences are in the replicated store. Its queries are JSON over HTTP, below `/v1/`.

mod access;
pub mod alerts;
pub mod charts;
mod client;
mod directory;
pub mod health;
mod history;
mod module;
mod relay;
mod time;
pub mod topology;
pub mod traces;

pub use client::{Client, with_gaps};
pub use history::ProcessReport;
pub use module::{CollectorModule, WithoutDefaultObjective};
pub use relay::Relay;
pub use time::parse_time;

/// The first part of the collector's keys in the store.
pub const KEY_ROOT: &str = "observe";
