//! Early warning: objectives, forecasts, incidents and their likely causes.
//!
//! ```text
//!   history ──► detect ── findings ──► detector ── incidents ──► storage ─┬─► routes ──► Client
//!      └──────► diagnose ── causes ───────┘                               └─► delivery
//! ```
//!
//! Only burn rates and forecasts raise alerts. Anomalies never do; they only [`rank`] the causes.
//! All windows are multiples of the collector's resolution.

mod client;
mod ctl;
mod delivery;
mod detect;
mod diagnose;
mod evaluator;
mod model;
mod routes;
mod silences;
mod storage;
mod text;

pub(crate) use ctl::{command, run_command};
pub(crate) use delivery::{Protocol, Receiver};
pub(crate) use detect::objectives::Objectives;
pub use diagnose::rank;
pub(crate) use evaluator::Alerts;
pub use model::{
    Alert, AlertKind, Cause, CauseKind, Evidence, Incident, NewSilence, ObjectiveStatus, Signal,
    Silence,
};
pub(crate) use routes::routes;
pub(crate) use storage::TABLES;
