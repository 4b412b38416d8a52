//! Early warning: objectives, forecasts, incidents and their likely causes.

mod client;
mod model;

pub use model::{
    Alert, AlertKind, Cause, CauseKind, Evidence, Incident, NewSilence, ObjectiveStatus, Signal,
    Silence,
};
