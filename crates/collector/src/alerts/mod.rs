//! Early warning: objectives, forecasts, incidents and their likely causes.
//!
//! ```text
//!   history ─┬─► detect ── findings ──► detector ── incidents ──► replica ─┬─► routes ──► Client
//!   health ──┘   diagnose ── causes ───────┘                               └─► delivery
//! ```
//!
//! Only burn rates, forecasts and failed health checks raise alerts. Anomalies never do; they only
//! [`rank`] the causes.
//! All windows are multiples of the collector's resolution.

mod client;
mod ctl;
mod delivery;
mod detect;
mod diagnose;
mod evaluator;
mod file;
mod kind;
mod model;
mod record;
mod replica;
mod routes;
mod severity;
mod silences;
mod text;

pub(crate) use ctl::{READ_ONLY, command, run_command};
pub(crate) use delivery::{Protocol, REPEAT_BUCKETS, Receiver, ReceiverStatus};
pub(crate) use detect::{
    finding::{AlertKey, STORE},
    objectives::{Objectives, route_pattern},
    trend::REACHED,
};
pub use diagnose::rank;
pub(crate) use evaluator::Alerts;
pub(crate) use file::{TABLES, file_id};
pub use kind::AlertKind;
pub use model::{
    Alert, Cause, CauseKind, Evidence, Incident, NewSilence, ObjectiveStatus, Signal, Silence,
};
pub(crate) use routes::routes;
pub use severity::Severity;
pub use text::{span, time};
